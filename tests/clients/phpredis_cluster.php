<?php
// phpredis, standalone and as a cluster client, with its session handlers.
require __DIR__ . '/common.php';

function session($handler, $path) {
    ini_set('session.save_handler', $handler);
    ini_set('session.save_path', $path);
    session_id(bin2hex(random_bytes(12)));
    for ($i = 0; $i < 3; $i++) {
        session_start();
        $visits = $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
        session_write_close();
    }
    return $visits;
}

$r = new Redis();
$r->pconnect(HOST, PORT);
basics('standalone', $r);
check('multi', fn() => $r->multi()->set(k('m'), '1')->get(k('m'))->exec(), [true, '1']);
check('scan', function () use ($r) {
    for ($cursor = null, $all = []; ($keys = $r->scan($cursor, k('m'), 500)) !== false;) array_push($all, ...$keys);
    return $all;
}, [k('m')]);
check('session', fn() => session('redis', 'tcp://' . ADDRESS), 3);
check('cluster session', fn() => session('rediscluster', 'seed[]=' . ADDRESS), 3);
ini_set('redis.session.locking_enabled', '1');
check('locked session on strong keys', fn() => session('redis', 'tcp://' . ADDRESS . '?prefix=strong:'), 3);
$c = new RedisCluster(null, [ADDRESS]);
basics('cluster', $c);
check('cluster mget', fn() => $c->mget([k('m'), k('e')]), ['1', 'v']);
check('cluster multi', fn() => $c->multi()->set(k('m'), '2')->get(k('e'))->exec(), [true, 'v']);
survives(['standalone' => fn() => $r, 'a cluster client per request' => fn() => new RedisCluster(null, [ADDRESS]),
    'a long-lived cluster client' => fn() => $c]);
finish();
