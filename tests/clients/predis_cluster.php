<?php
// Predis, standalone and as a cluster client.
require __DIR__ . '/common.php';
require 'Predis/autoload.php';

$r = new Predis\Client('tcp://' . ADDRESS);
basics('standalone', $r);
check('transaction', fn() => $r->transaction()->incr(k('t'))->get(k('t'))->execute(), [1, '1']);
check('info', fn() => $r->info()['Replication']['role'], 'master');
$seeds = array_unique(array_map(fn($range) => "tcp://{$range[2][0]}:{$range[2][1]}",
    $r->executeRaw(['CLUSTER', 'SLOTS'])));
$connect = fn() => new Predis\Client(array_values($seeds), ['cluster' => 'redis']);
$c = $connect();
basics('cluster', $c);
check('cluster pipeline', fn() => $c->pipeline()->get(k('t'))->get(k('e'))->execute(), ['1', 'v']);
survives(['standalone' => fn() => $r, 'cluster' => fn() => $c, 'a cluster client per request' => $connect]);
finish();
