-- Hash fields have a value, members of sorted sets have a score, and members of sets have neither.
CREATE TABLE IF NOT EXISTS stead_redis_members (
  id INTEGER PRIMARY KEY,
  key_id INTEGER NOT NULL REFERENCES stead_redis_keys ON DELETE CASCADE,
  name BLOB NOT NULL,
  score REAL,
  value BLOB,
  UNIQUE (key_id, name)
) STRICT;
CREATE INDEX IF NOT EXISTS stead_redis_members_scan ON stead_redis_members (key_id);
CREATE INDEX IF NOT EXISTS stead_redis_members_score ON stead_redis_members (key_id, score, name) WHERE score IS NOT NULL;

-- Positions give the order, and may have gaps.
CREATE TABLE IF NOT EXISTS stead_redis_lists (
  id INTEGER PRIMARY KEY,
  key_id INTEGER NOT NULL REFERENCES stead_redis_keys ON DELETE CASCADE,
  position INTEGER NOT NULL,
  value BLOB NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS stead_redis_lists_position ON stead_redis_lists (key_id, position);

-- An entry ID is two big-endian 64-bit numbers. `fields` is a MessagePack array.
CREATE TABLE IF NOT EXISTS stead_redis_streams (
  id INTEGER PRIMARY KEY,
  key_id INTEGER NOT NULL REFERENCES stead_redis_keys ON DELETE CASCADE,
  entry BLOB NOT NULL,
  fields BLOB NOT NULL,
  UNIQUE (key_id, entry)
) STRICT;

CREATE TABLE IF NOT EXISTS stead_redis_groups (
  id INTEGER PRIMARY KEY,
  key_id INTEGER NOT NULL REFERENCES stead_redis_keys ON DELETE CASCADE,
  name BLOB NOT NULL,
  last_entry BLOB NOT NULL,
  UNIQUE (key_id, name)
) STRICT;

CREATE TABLE IF NOT EXISTS stead_redis_consumers (
  group_id INTEGER NOT NULL REFERENCES stead_redis_groups ON DELETE CASCADE,
  name BLOB NOT NULL,
  seen_ms INTEGER NOT NULL,
  active_ms INTEGER,
  PRIMARY KEY (group_id, name)
) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS stead_redis_pending (
  group_id INTEGER NOT NULL REFERENCES stead_redis_groups ON DELETE CASCADE,
  entry BLOB NOT NULL,
  consumer BLOB NOT NULL,
  delivered_ms INTEGER NOT NULL,
  deliveries INTEGER NOT NULL,
  PRIMARY KEY (group_id, entry)
) STRICT, WITHOUT ROWID;
