<?php
// Symfony's cache on top of phpredis and Predis, standalone and in cluster mode.
require __DIR__ . '/common.php';
require 'Predis/autoload.php';
require 'Symfony/Component/Cache/autoload.php';
use Symfony\Component\Cache\Adapter\{RedisAdapter, TagAwareAdapter};

foreach (['phpredis' => [], 'Predis' => ['class' => Predis\Client::class]] as $library => $options) {
    foreach (['standalone' => '', 'cluster' => '?redis_cluster=1'] as $mode => $query) {
        $connection = RedisAdapter::createConnection('redis://' . ADDRESS . $query, $options);
        $cache = new RedisAdapter($connection, k("$library.$mode"), 60);
        check("$library $mode get", fn() => [$cache->get('a', fn() => 1), $cache->get('a', fn() => 2)], [1, 1]);
        check("$library $mode clear", fn() => [$cache->clear(), $cache->hasItem('a')], [true, false]);
        check("$library $mode TagAwareAdapter", function () use ($cache) {
            $tagged = new TagAwareAdapter($cache);
            $tagged->save($tagged->getItem('b')->set(1)->tag('t'));
            return [$tagged->hasItem('b'), $tagged->invalidateTags(['t']), $tagged->hasItem('b')];
        }, [true, true, false]);
    }
}
finish();
