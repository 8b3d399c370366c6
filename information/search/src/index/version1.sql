-- The schema of version 1, from which the tests upgrade.
-- The id of a passage is its content's id times 65,536, plus its number.
CREATE TABLE contents (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    identity TEXT NOT NULL UNIQUE,
    is_text INTEGER NOT NULL,
    position INTEGER NOT NULL,
    state TEXT NOT NULL CHECK (state IN ('pending', 'indexed', 'skipped')),
    reason TEXT,
    failures INTEGER NOT NULL DEFAULT 0,
    passages INTEGER NOT NULL DEFAULT 0
);
CREATE INDEX extraction_queue ON contents (is_text, failures, position DESC) WHERE state = 'pending';

CREATE TABLE documents (
    bucket TEXT NOT NULL,
    key TEXT NOT NULL,
    content INTEGER NOT NULL,
    model TEXT,
    PRIMARY KEY (bucket, key)
) WITHOUT ROWID;
CREATE INDEX documents_by_content ON documents (content);

-- Contents that have lost a document since the last sweep.
CREATE TABLE released (content INTEGER PRIMARY KEY);
CREATE TRIGGER release AFTER DELETE ON documents BEGIN
    INSERT OR IGNORE INTO released VALUES (old.content);
END;

CREATE TABLE passages (id INTEGER PRIMARY KEY, page INTEGER, text TEXT NOT NULL);
CREATE VIRTUAL TABLE words USING fts5 (
    text, content = '', tokenize = "porter unicode61 remove_diacritics 0 categories 'L* N* Co M*'"
);
INSERT INTO words (words, rank) VALUES ('secure-delete', 1);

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
