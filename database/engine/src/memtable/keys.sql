-- The Redis keys. `size` counts a collection's elements. `version` changes with every write, for WATCH and blocking
-- commands. `value` is a string's value, or a stream's header in MessagePack.
CREATE TABLE IF NOT EXISTS stead_redis_keys (
  id INTEGER PRIMARY KEY,
  key BLOB NOT NULL UNIQUE,
  type TEXT NOT NULL,
  expires_ms INTEGER,
  size INTEGER NOT NULL DEFAULT 0,
  version INTEGER NOT NULL DEFAULT (random()),
  value BLOB
) STRICT;
CREATE INDEX IF NOT EXISTS stead_redis_keys_expiry ON stead_redis_keys (expires_ms) WHERE expires_ms IS NOT NULL;
