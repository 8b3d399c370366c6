"""Changes of rights, and failures that must not pass silently."""

import resp
from nodes import wait_for


def test_undelivered_redis_messages_warn_once(cluster):
    cluster.settings = resp.SETTINGS
    first, _, third = cluster.of(3).nodes
    publisher = resp.connect(first, first.ready)
    assert publisher("SET", "k", "v") == "OK"
    subscriber = resp.connect(third, first.ready)
    subscriber("SUBSCRIBE", "news")
    wait_for(lambda: publisher("PUBLISH", "news", "delivered") == 1)

    def warnings():
        return first.log().count("cannot deliver a Redis Pub/Sub message")

    before = warnings()
    third.kill()
    for _ in range(5):
        assert publisher("PUBLISH", "news", "lost") == 0
    assert wait_for(lambda: warnings() - before) == 1
