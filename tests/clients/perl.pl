# Perl's Redis and Redis::Fast (which wraps hiredis), and the CHI cache.
use strict;
use warnings;
use CHI;
use Redis;
use Redis::Fast;
use Test::More;
use Time::HiRes qw(sleep);

my $server = "127.0.0.1:$ENV{KV_PORT}";
my $run = "pl:$$:" . time;    # gives each run its own keys

for my $class (qw(Redis Redis::Fast)) {
    my ($r, $k) = ($class->new(server => $server, name => "perl", reconnect => 2), "$run:$class");
    is $r->set($k, 1), "OK", "$class set";
    if (my $pid = delete $ENV{KV_KILL_EARLY}) {
        kill KILL => $pid;
        sleep 0.2;    # a request that reaches a dying node has an unknown outcome
    }
    my @replies;
    $r->incr($k, sub { push @replies, $_[0] }) for 1 .. 2;
    $r->wait_all_responses;
    is_deeply \@replies, [2, 3], "$class pipeline";
    $r->multi;
    $r->incr($k);
    $r->get($k);
    is_deeply [$r->exec], [4, 4], "$class multi";
    is_deeply [$r->keys($k)], [$k], "$class keys";
    is_deeply [map { scalar $r->set("strong:$k", $_, "NX", "EX", 60) } 1, 2], ["OK", undef], "$class lock";
    ok $r->info->{redis_version}, "$class info";
    ok $r->quit, "$class quit";
}

my $cache = CHI->new(driver => "Redis", server => $server, namespace => $run, on_get_error => "die",
    on_set_error => "die");
is_deeply [map { my $n = $_; scalar $cache->compute("a", "1 min", sub { $n }) } 1, 2], [1, 1], "CHI compute";
is_deeply [$cache->get_keys], ["a"], "CHI get_keys";
$cache->clear;
is $cache->get("a"), undef, "CHI clear";
done_testing;
