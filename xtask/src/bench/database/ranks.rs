//! Ranks and random members of a small and a large Redis collection.

use super::peers::Redis;
use super::{Bench, port};
use crate::Outcome;
use crate::bench::page::Section;
use crate::bench::storage::compare;

/// The members that one script adds to each collection.
const CHUNK: u64 = 1000;
/// Adds the next members to the sorted set `KEYS[1]` and the set `KEYS[2]`. Their names are those that
/// valkey-benchmark generates.
const FILL: &str = "
    local first = redis.call('scard', KEYS[2])
    local scored = {}
    local names = {}
    for i = 1, tonumber(ARGV[1]) do
        names[i] = string.format('%012d', first + i - 1)
        scored[2 * i - 1] = names[i]
        scored[2 * i] = names[i]
    end
    redis.call('zadd', KEYS[1], unpack(scored))
    redis.call('sadd', KEYS[2], unpack(names))";

pub fn redis(bench: &Bench, section: &mut Section) -> Outcome {
    let (node, server) = bench.node("redis")?;
    let (valkey, _daemon) = Redis::valkey(&bench.dir)?;
    let login = [server.key.access.clone(), server.key.secret.clone()];
    let servers = [&Redis { port: port(&node, "redis")?, login }, &valkey];

    // The options are split at spaces.
    let fill = FILL.replace(' ', "\t");

    for members in [CHUNK, 10 * bench.rows] {
        let zset = format!("zset-{members}");
        let set = format!("set-{members}");
        for server in servers {
            server.benchmark(&format!("-c 1 -n {} EVAL {fill} 2 {zset} {set} {CHUNK}", members / CHUNK))?;
        }

        let middle = members / 2;
        let commands = [
            ("ZRANK", format!("{zset} __rand_int__")),
            ("ZCOUNT", format!("{zset} -inf __rand_int__")),
            ("ZRANGE", format!("{zset} {middle} {middle}")),
            ("SRANDMEMBER", set),
            ("ZADD", format!("{zset} __rand_int__ __rand_int__")),
        ];
        for (command, arguments) in commands {
            let options = format!("-c 50 -r {members} --duration {} {command} {arguments}", bench.seconds);
            let mut rates = servers.map(|_| Vec::new());
            for _ in 0..bench.rounds {
                for (server, rates) in servers.iter().zip(&mut rates) {
                    rustix::fs::sync();
                    rates.push(server.benchmark(&options)?);
                }
            }

            let what = format!("{command} among {members} members, 50 clients, per second");
            compare(section, &what, ("Valkey", None), &rates[0], &rates[1]);
        }
    }
    Ok(())
}
