<?php
// Laravel's queue on phpredis, which returns `ERR` as false. Runs a worker with the argument
// `worker`, else a producer. For the journal see journal.py.

require 'Illuminate/Queue/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;

function note(string $event, string $value = ''): void
{
    file_put_contents('journal', "$event $value\n", FILE_APPEND);
}

$container = new Container();
$server = ['host' => '127.0.0.1', 'port' => (int) getenv('PORT')];
$redis = new RedisManager($container, 'phpredis', ['default' => $server]);
// A job whose pop got no reply is handed out again after three seconds.
$queue = new RedisQueue($redis, 'default', null, 3);
$queue->setContainer($container);

while (($argv[1] ?? '') === 'worker') {
    try {
        if ($job = $queue->pop()) {
            note('ran', $job->payload()['data']);
            $job->delete();
        } else {
            usleep(20_000);
        }
    } catch (RedisException $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
    }
}

note('ready');
while ($line = fgets(STDIN)) {
    try {
        $queue->push('double', trim($line));
        note('acknowledged', trim($line));
    } catch (RedisException) {
        note('unanswered', trim($line));
    }
}
