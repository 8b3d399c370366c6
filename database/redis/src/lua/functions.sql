CREATE TABLE IF NOT EXISTS stead_redis_libraries (
  name TEXT PRIMARY KEY,
  code BLOB NOT NULL
) STRICT;

-- The functions that a library registered when it was loaded. Commas separate the flags.
CREATE TABLE IF NOT EXISTS stead_redis_functions (
  name TEXT PRIMARY KEY COLLATE NOCASE,
  library TEXT NOT NULL REFERENCES stead_redis_libraries ON DELETE CASCADE,
  description BLOB,
  flags TEXT NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS stead_redis_functions_library ON stead_redis_functions (library);
