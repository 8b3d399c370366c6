-- The full-text tables. Their text is already split and folded, so their tokenizer only separates it at spaces.

-- The words as they are written, for phrases and prefixes, and then the endings of compounds.
CREATE VIRTUAL TABLE forms USING fts5 (text, content = '', tokenize = ascii);
INSERT INTO forms (forms, rank) VALUES ('secure-delete', 1);

-- The stems, for ranking. A row's id is its language times 2^48, plus the id of its passage.
CREATE VIRTUAL TABLE stems USING fts5 (text, content = '', tokenize = ascii);
INSERT INTO stems (stems, rank) VALUES ('secure-delete', 1);

CREATE TABLE languages (language INTEGER PRIMARY KEY, passages INTEGER NOT NULL);

CREATE VIRTUAL TABLE names USING fts5 (name, folder, tokenize = ascii, columnsize = 0);
INSERT INTO names (names, rank) VALUES ('secure-delete', 1);
CREATE INDEX documents_by_name ON documents (name);
CREATE TRIGGER drop_name AFTER DELETE ON documents BEGIN
    DELETE FROM names WHERE rowid = old.name;
END;
