// Redigo, its cluster client redisc, and go-redis 5 (standalone and as a cluster client).
package main

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"

	redigo "github.com/gomodule/redigo/redis"
	"github.com/mna/redisc"
	"gopkg.in/redis.v5"
)

const unlock = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end return 0`

var failed bool

// A probe writes a key with its own name and reads it back.
type probe func(key string) (string, error)

func newKey() string { return fmt.Sprint("go:", time.Now().UnixNano()) }

func check(name, want string) func(any, error) {
	return func(got any, err error) {
		if err != nil || fmt.Sprint(got) != want {
			failed = true
			fmt.Printf("FAIL %s: got %v (error: %v), want %s\n", name, got, err, want)
		} else {
			fmt.Println("ok  ", name)
		}
	}
}

func tryRedigo(name string, connect func() redigo.Conn) probe {
	c, k := connect(), newKey()
	defer c.Close()
	check(name+" set", "OK")(c.Do("SET", k, 1))
	c.Send("MULTI")
	c.Send("INCR", k)
	c.Send("GET", k)
	check(name+" multi", "[2 2]")(redigo.Ints(c.Do("EXEC")))
	check(name+" hset", "1")(c.Do("HSET", redigo.Args{k + "h"}.AddFlat(struct{ A int }{1})...))
	check(name+" hgetall", "map[A:1]")(redigo.StringMap(c.Do("HGETALL", k+"h")))
	check(name+" lock", "OK")(c.Do("SET", "strong:"+k, "me", "NX", "PX", 60000))
	check(name+" unlock", "1")(redigo.NewScript(1, unlock).Do(c, "strong:"+k, "me"))
	return func(key string) (string, error) {
		c := connect()
		defer c.Close()
		if _, err := c.Do("SET", key, key); err != nil {
			return "", err
		}
		return redigo.String(c.Do("GET", key))
	}
}

type client interface {
	redis.Cmdable
	Watch(func(*redis.Tx) error, ...string) error
}

func tryGoRedis(name string, c client) probe {
	k := newKey()
	strong := "strong:" + k
	check(name+" set", "OK")(c.Set(k, 1, 0).Result())
	_, err := c.Pipelined(func(p *redis.Pipeline) error { p.Incr(k); p.Incr(k); return nil })
	check(name+" pipeline", "3")(c.Get(k).Val(), err)
	keys := c.Scan(0, k, 1000).Iterator()
	check(name+" scan", "true")(keys.Next(), keys.Err())
	check(name+" lock", "true")(c.SetNX(strong, "me", time.Minute).Result())
	check(name+" unlock", "1")(redis.NewScript(unlock).Run(c, []string{strong}, "me").Result())
	err = c.Watch(func(tx *redis.Tx) error {
		_, err := tx.Pipelined(func(p *redis.Pipeline) error { p.Set(strong, "new", 0); return nil })
		return err
	}, strong)
	check(name+" watch", "new")(c.Get(strong).Val(), err)
	return func(key string) (string, error) {
		if err := c.Set(key, key, 0).Err(); err != nil {
			return "", err
		}
		return c.Get(key).Result()
	}
}

func survive(pid int, probes map[string]probe) {
	check("kill a node", "")("", syscall.Kill(pid, syscall.SIGKILL))
	last := map[string]time.Duration{}
	for start := time.Now(); time.Since(start) < 7*time.Second; time.Sleep(20 * time.Millisecond) {
		for name, try := range probes {
			key := newKey()
			if got, err := try(key); err != nil {
				last[name] = time.Since(start)
			} else if got != key {
				check(name+" reads its write", key)(got, nil)
			}
		}
	}
	fmt.Println("     last errors:", last)
	for name := range probes {
		check(name+" recovers after a node is killed", "true")(last[name] < 5*time.Second, nil)
	}
}

func newPool(address string, options ...redigo.DialOption) (*redigo.Pool, error) {
	dial := func() (redigo.Conn, error) { return redigo.Dial("tcp", address, options...) }
	return &redigo.Pool{MaxIdle: 3, Dial: dial}, nil
}

func main() {
	seeds := []string{"127.0.0.1:" + os.Getenv("KV_PORT")}
	pool, _ := newPool(seeds[0])
	cluster := &redisc.Cluster{StartupNodes: seeds, CreatePool: newPool}
	check("redisc loads the slots", "")("", cluster.Refresh())
	probes := map[string]probe{"redigo": tryRedigo("redigo", pool.Get), "redisc": tryRedigo("redisc", cluster.Get)}
	for name, c := range map[string]client{
		"go-redis":          redis.NewClient(&redis.Options{Addr: seeds[0]}),
		"go-redis cluster":  redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds}),
		"go-redis replicas": redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds, ReadOnly: true}),
	} {
		probes[name] = tryGoRedis(name, c)
	}
	if pid, err := strconv.Atoi(os.Getenv("KV_KILL_PID")); err == nil {
		survive(pid, probes)
	}
	if failed {
		os.Exit(1)
	}
}
