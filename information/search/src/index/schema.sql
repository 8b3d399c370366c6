-- The id of a passage is its content's id times 65,536, plus its number.
CREATE TABLE contents (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    identity TEXT NOT NULL UNIQUE,
    queue INTEGER NOT NULL,
    position INTEGER NOT NULL,
    state TEXT NOT NULL CHECK (state IN ('pending', 'indexed', 'skipped')),
    -- Why all or a part of it was not read.
    reason TEXT,
    failures INTEGER NOT NULL DEFAULT 0,
    passages INTEGER NOT NULL DEFAULT 0,
    package TEXT,
    is_document INTEGER NOT NULL DEFAULT 1
);
CREATE INDEX extraction_queue ON contents (queue, failures, position DESC) WHERE state = 'pending';

CREATE TABLE documents (
    bucket TEXT NOT NULL,
    key TEXT NOT NULL,
    content INTEGER NOT NULL,
    model TEXT,
    name INTEGER,
    PRIMARY KEY (bucket, key)
) WITHOUT ROWID;
CREATE INDEX documents_by_content ON documents (content);

-- Contents that have lost a document since the last sweep.
CREATE TABLE released (content INTEGER PRIMARY KEY);
CREATE TRIGGER release AFTER DELETE ON documents BEGIN
    INSERT OR IGNORE INTO released VALUES (old.content);
END;

CREATE TABLE passages (
    id INTEGER PRIMARY KEY,
    page INTEGER,
    text TEXT NOT NULL,
    -- Null, and true, in the passages from version 1. See upgrade.sql.
    language INTEGER,
    is_in_words INTEGER NOT NULL
);

CREATE TABLE models (name TEXT PRIMARY KEY, fingerprint TEXT NOT NULL);

-- The progress of each model in each content.
CREATE TABLE embeddings (
    content INTEGER NOT NULL,
    model TEXT NOT NULL,
    position INTEGER NOT NULL,
    passages INTEGER NOT NULL DEFAULT 0,
    is_done INTEGER NOT NULL DEFAULT 0,
    failures INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (content, model)
) WITHOUT ROWID;
CREATE INDEX embedding_queue ON embeddings (model, failures, position DESC) WHERE NOT is_done;

CREATE TABLE vectors (model TEXT NOT NULL, passage INTEGER NOT NULL, signs BLOB NOT NULL, vector BLOB NOT NULL);
-- It covers the scan of all signs.
CREATE INDEX vector_signs ON vectors (model, passage, signs);
CREATE TRIGGER drop_vectors AFTER DELETE ON embeddings BEGIN
    DELETE FROM vectors
    WHERE model = old.model AND passage BETWEEN old.content << 16 AND (old.content << 16) + 65535;
END;
