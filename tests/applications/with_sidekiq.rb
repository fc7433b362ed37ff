# Sidekiq. `sidekiq -r` runs a worker; run by itself, it is a producer. For the journal see journal.py.

require "sidekiq"

ENV["REDIS_URL"] = "redis://127.0.0.1:#{ENV.fetch("PORT")}/0"
Redis.silence_deprecations = true

def note(event, value = "")
  File.write("journal", "#{event} #{value}\n", mode: "a")
end

class Double
  include Sidekiq::Worker

  def perform(number)
    note("ran", number)
    return unless File.exist?("hold")

    note("held", number)
    sleep 0.01 while File.exist?("hold")
  end
end

if $PROGRAM_NAME == __FILE__
  note("ready")
  $stdin.each_line do |line|
    # By default the client repeats a write whose connection has ended, which may queue a job twice.
    Sidekiq.redis { |redis| redis.without_reconnect { Double.perform_async(line.to_i) } }
    note("acknowledged", line.to_i)
  rescue Redis::BaseConnectionError
    note("unanswered", line.to_i)
  end
end
