# Ruby's client through Sentinel, with its defaults; otherwise like sentinel.py.

require "redis"

sentinels = (0..2).map { |at| { host: "127.0.0.1", port: ARGV[0].to_i + at } }
master = Redis.new(url: "redis://mymaster", sentinels: sentinels, role: :master)
count = 0
until IO.select([$stdin], nil, nil, 0)
  raise "an increment was lost or repeated" unless master.incr("sentinel:ruby") == (count += 1)
end
puts count
