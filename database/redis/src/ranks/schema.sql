-- The rank index of a large collection. It is valid only while `version` equals the version of the key.
-- `is_partial` means that some leaves still have to be split.
CREATE TABLE IF NOT EXISTS stead_redis_rank_roots (
  key_id INTEGER PRIMARY KEY REFERENCES stead_redis_keys ON DELETE CASCADE,
  version INTEGER NOT NULL,
  height INTEGER NOT NULL,
  is_partial INTEGER NOT NULL
) STRICT;

-- A node counts the members from its score and name up to the next node of its level. Leaves have level 1.
CREATE TABLE IF NOT EXISTS stead_redis_rank_nodes (
  key_id INTEGER NOT NULL REFERENCES stead_redis_rank_roots ON DELETE CASCADE,
  level INTEGER NOT NULL,
  score REAL NOT NULL,
  name BLOB NOT NULL,
  count INTEGER NOT NULL,
  PRIMARY KEY (key_id, level, score, name)
) STRICT, WITHOUT ROWID;
