// Uses the database at the URL in the first argument through node-postgres, which sends parameters without types.
import assert from "node:assert/strict";
import pg from "pg";

const client = new pg.Client({ connectionString: process.argv[2] });
await client.connect();
const rows = async (text, ...values) => (await client.query(text, values)).rows;

await client.query(`create table items (
  id integer primary key, name text unique, price real, sold boolean, data blob, tags json, added timestamptz)`);
const item = {
  name: "it's é",
  price: 2.5,
  sold: false,
  data: Buffer.from([0, 255]),
  tags: { sizes: [1, 2] },
  added: new Date("2030-01-02T03:04:05.678Z"),
};
const insert = "insert into items (name, price, sold, data, tags, added) values ($1, $2, $3, $4, $5, $6) returning *";
// node-postgres returns int8 as a string.
assert.deepEqual(await rows(insert, ...Object.values(item)), [{ id: "1", ...item }]);
await assert.rejects(rows(insert, ...Object.values(item)), { code: "23505" });
assert.deepEqual(await rows("select count(*)::int from items where sold = $1 and added <= $2", false, item.added), [
  { count: 1 },
]);
assert.deepEqual(await rows("select sum(price) as total from items having count(*) >= $1", 1), [{ total: 2.5 }]);
assert.deepEqual(await rows(`select ${client.escapeLiteral("a\\'b")} as text`), [{ text: "a\\'b" }]);

for (const id of [1, 2]) {
  const result = await client.query({ name: "raise", text: "update items set price = price + 1 where id = $1", values: [id] });
  assert.deepEqual([result.command, result.rowCount], ["UPDATE", id === 1 ? 1 : 0]);
}
const paged = await client.query({ text: "select value from generate_series(1, $1)", values: [10], rows: 3 });
assert.equal(paged.rows.length, 10);

await client.query("begin");
await client.query("delete from items");
await assert.rejects(rows("select * from missing where id = $1", 1), { code: "42P01" });
await assert.rejects(rows("select 1"), { code: "25P02" });
await client.query("rollback");
assert.deepEqual(await rows("select price from items"), [{ price: 3.5 }]);

await client.end();
console.log("passed");
