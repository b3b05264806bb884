# redis-rb, standalone and as a cluster client, with the Rails cache store and Rack sessions.
require "redis"
require "securerandom"
require "active_support"
require "active_support/cache"
require "active_support/core_ext"
require "rack"
require "rack/session/redis"

URL = "redis://#{ENV.fetch("KV_HOST", "127.0.0.1")}:#{ENV.fetch("KV_PORT", 7101)}"
RUN = SecureRandom.hex(4) # gives each run its own keys

def check(name, want)
  got = yield
  raise "got #{got.inspect}, want #{want.inspect}" unless got == want
  puts "ok   #{name}"
rescue => error
  $failed = true
  puts "FAIL #{name}: #{error.class}: #{error.message}"
end

clients = { standalone: Redis.new(url: URL), cluster: Redis.new(cluster: [URL]) }
clients.each do |mode, r|
  k = "rb:#{RUN}:#{mode}"
  check("#{mode} set and get", %w[OK 1]) { [r.set(k, 1), r.get(k)] }
  check("#{mode} pipeline", [2, "2"]) { r.pipelined { |p| p.incr(k); p.get(k) } }
  check("#{mode} multi", [3, "3"]) { r.multi { |p| p.incr(k); p.get(k) } }
  check("#{mode} scan", [k]) { r.scan_each(match: k, count: 1000).to_a.uniq }
  cache = ActiveSupport::Cache::RedisCacheStore.new(redis: r, namespace: k)
  check("#{mode} Rails fetch", [1, 1]) { [1, 2].map { |n| cache.fetch("a", expires_in: 60) { n } } }
  check("#{mode} Rails multi", { "b" => 1, "c" => 2 }) { cache.write_multi({ b: 1, c: 2 }); cache.read_multi("b", "c") }
  check("#{mode} Rails increment", 1) { cache.increment("n", 1, expires_in: 60) }
  strong = ActiveSupport::Cache::RedisCacheStore.new(redis: r, namespace: "strong:#{k}")
  check("#{mode} Rails unless_exist", [true, false]) { [1, 2].map { |n| strong.write("u", n, unless_exist: true) } }
  check("#{mode} Rails clear", nil) { cache.clear; cache.read("a") }
end
check("Rack session", "2") do
  app = ->(env) { [200, {}, [(env["rack.session"]["n"] = env["rack.session"]["n"].to_i + 1).to_s]] }
  site = Rack::MockRequest.new(Rack::Session::Redis.new(app, redis_server: "#{URL}/0"))
  site.get("/", "HTTP_COOKIE" => site.get("/")["Set-Cookie"]).body
end

if ENV["KV_KILL_PID"]
  Process.kill(:KILL, ENV["KV_KILL_PID"].to_i)
  start, last = Time.now, Hash.new([0, ""])
  while Time.now - start < 7
    clients.each do |mode, r|
      key = "rb:#{SecureRandom.hex(4)}"
      r.set(key, key)
      raise "wrong value" unless r.get(key) == key
    rescue => error
      last[mode] = [Time.now - start, error.message]
    end
    sleep 0.02
  end
  puts "     last errors: #{last}"
  clients.each_key { |mode| check("#{mode} recovers after a node is killed", true) { last[mode][0] < 5 } }
end
exit !$failed
