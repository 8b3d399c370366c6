-- From version 1. Its table `words` keeps answering until all passages have a language, and is then dropped.
ALTER TABLE contents RENAME COLUMN is_text TO queue;
ALTER TABLE contents ADD COLUMN package TEXT;
ALTER TABLE contents ADD COLUMN is_document INTEGER NOT NULL DEFAULT 1;
ALTER TABLE documents ADD COLUMN name INTEGER;
ALTER TABLE passages ADD COLUMN language INTEGER;
ALTER TABLE passages ADD COLUMN is_in_words INTEGER NOT NULL DEFAULT 1;

-- More can be read of these files now. They keep their passages and vectors meanwhile.
UPDATE contents SET state = 'pending', reason = NULL, failures = 0
WHERE identity LIKE 'pdf %' OR (state = 'skipped' AND reason != identity);
