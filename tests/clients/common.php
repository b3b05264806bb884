<?php
// Code shared by the PHP checks: the server's address, and helpers for reporting results.
define('HOST', getenv('KV_HOST') ?: '127.0.0.1');
define('PORT', (int) (getenv('KV_PORT') ?: 7101));
define('ADDRESS', HOST . ':' . PORT);
define('RUN', bin2hex(random_bytes(4))); // gives each run its own keys
$failures = 0;

function k($name) {
    return 'php.' . RUN . ".$name";
}

// Runs one step. The result goes to STDOUT directly, because a session cannot start after `echo`.
function check($name, $step, $want) {
    try {
        $got = $step();
        $text = $got === $want ? '' : 'got ' . json_encode($got) . ', want ' . json_encode($want);
    } catch (Throwable $error) {
        $text = get_class($error) . ': ' . $error->getMessage();
    }
    $GLOBALS['failures'] += $text ? 1 : 0;
    fwrite(STDOUT, $text ? "FAIL $name: $text\n" : "ok   $name\n");
}

// Kills the node KV_KILL_PID, if set. Errors must stop within five seconds.
function survives($clients) {
    if (!getenv('KV_KILL_PID')) return;
    posix_kill((int) getenv('KV_KILL_PID'), 9);
    $last = array_map(fn() => [0, ''], $clients);
    for ($i = 0, $start = microtime(true); microtime(true) - $start < 7; $i++) {
        foreach ($clients as $name => $client) {
            try {
                $r = $client();
                $r->set(k($i), "$i");
                if ($r->get(k($i)) !== "$i") throw new Exception('wrong value');
            } catch (Exception $error) {
                $last[$name] = [round(microtime(true) - $start, 1), $error->getMessage()];
            }
        }
        usleep(20000);
    }
    foreach ($last as $name => [$time, $text]) {
        fwrite(STDOUT, "     $i pairs, last error after $time s $text\n");
        check("$name recovers after a node is killed", fn() => $time < 5, true);
    }
}

function basics($mode, $r) {
    check("$mode set and get", fn() => $r->set(k($mode), 'v') ? $r->get(k($mode)) : null, 'v');
    check("$mode expiry", fn() => $r->setex(k('e'), 60, 'v') && $r->ttl(k('e')) > 50, true);
    check("$mode incr", fn() => $r->incr(k("$mode.n")), 1);
    check("$mode hash", fn() => $r->hmset(k('h'), ['a' => '1']) ? $r->hgetall(k('h')) : null, ['a' => '1']);
    check("$mode del", fn() => $r->del(k($mode)), 1);
}

function finish() {
    exit($GLOBALS['failures'] ? 1 : 0);
}
