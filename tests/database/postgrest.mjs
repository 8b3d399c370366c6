// Uses the library database of test_rest.py through postgrest-js. Arguments: URL KEY:SECRET
import assert from "node:assert/strict";
import { PostgrestClient } from "@supabase/postgrest-js";

const [url, token] = process.argv.slice(2);
const db = new PostgrestClient(url, { headers: { Authorization: `Bearer ${token}` } });
let checks = 0;

async function check(request, expected, pick = (response) => response.data) {
  const response = await request;
  assert.deepEqual(pick(response), expected, `${decodeURIComponent(request.url)}: ${JSON.stringify(response)}`);
  checks += 1;
}
const ids = (request, expected) => check(request, expected, ({ data }) => data?.map((row) => row.id ?? row.rowid));
const fails = (request, status, code) => check(request, [status, code], (reply) => [reply.status, reply.error?.code]);
const counts = (request, status, count) => check(request, [status, count], (reply) => [reply.status, reply.count]);
const books = (select = "id", options = {}) => db.from("books").select(select, options);
const authors = (select = "id") => db.from("authors").select(select);
const notes = () => db.from("notes").select("rowid");

// Columns and types
const details = { pages: 65, tags: ["math"], signed: true };
const first = { id: 1, title: "Engines", author_id: 1, year: 1843, price: 12.25, in_print: true, details, cover: "\\x00ff" };
await check(books("*").eq("id", 1).single(), first);
await check(books("name:title, id::text, details->pages, details->tags->>0, n:details->>pages").eq("id", 1), [
  { name: "Engines", id: "1", pages: 65, tags: "math", n: "65" },
]);
await check(db.from("decades").select().eq("decade", 1840), [{ decade: 1840, books: 2 }]);

// Filters
await ids(books().neq("year", 1843), [2, 3]);
await ids(books().gt("year", 1843).lte("price", 0.1), [2]);
await ids(books().gte("year", 1843).lt("year", 1848), [1]);
await ids(books().like("title", "Eng%"), [1]);
await ids(books().ilike("title", "ENG_NES*"), [1, 2]);
await ids(books().likeAnyOf("title", ["R%", "U%"]), [3, 4]);
await ids(books().ilikeAllOf("title", ["e%", "%n"]), [2]);
await ids(books().in("title", ["engines, again", "Rivers"]), [2, 3]);
await ids(books().in("id", []), []);
await ids(books().is("year", null), [4]);
await ids(books().is("in_print", false), [2]);
await ids(books().eq("in_print", true).eq("cover", "\\x00ff"), [1]);
await ids(books().not("year", "is", null).not("id", "in", "(1,2)"), [3]);
await ids(books().filter("year", "isdistinct", 1843), [2, 3, 4]);
await ids(books().or('id.eq.4,and(year.lt.1900,not.or(title.eq."engines, again",id.eq.3))'), [1, 4]);
await ids(books().gt("details->pages", 100), [2]);
await ids(books().eq("details->>pages", "65").eq("details->>signed", true).eq("details->tags->>-1", "math"), [1]);
await fails(books().eq("year", "soon"), 400, "22P02");
await fails(books().contains("details", { pages: 65 }), 400, "PGRST100");

// Full-text search
await ids(notes().textSearch("body", "'fat' & !'cat'"), [2]);
await ids(notes().textSearch("body", "ra:* | sat", { config: "english" }), [1, 2]);
await ids(notes().textSearch("body", "cat fat", { type: "plain" }), [1]);
await ids(notes().textSearch("body", "fat rat", { type: "phrase" }), [2]);
await ids(notes().textSearch("body", '"fat cat" or fat -cat', { type: "websearch" }), [1, 2]);
await ids(notes().textSearch("notes", "cat").order("rank"), [3, 1]);
await ids(notes().not("body", "fts", "cat"), [2]);
await fails(books().textSearch("title", "a"), 400, "0A000");

// Order, pages and counts
await ids(books().order("year"), [1, 2, 3, 4]);
await ids(books().order("author_id", { ascending: false, nullsFirst: false }).order("year", { ascending: false }), [3, 2, 1, 4]);
await ids(books().order("id").range(1, 2), [2, 3]);
await counts(books("id", { count: "exact" }).limit(1), 206, 4);
await counts(books("*", { count: "exact", head: true }).eq("author_id", 1), 200, 2);
await check(books().eq("id", 99).maybeSingle(), [null, null], ({ data, error }) => [data, error]);
await fails(books().single(), 406, "PGRST116");

// Relations
await check(books("author:authors(name, profiles(city)), tags(label)").in("id", [1, 4]), [
  { author: { name: "Ada", profiles: { city: "London" } }, tags: [{ label: "science" }, { label: "classic" }] },
  { author: null, tags: [] },
]);
const newest = { referencedTable: "books", ascending: false };
await check(authors("books(id)").order("year", newest).limit(1, newest).order("id"), [
  { books: [{ id: 2 }] },
  { books: [{ id: 3 }] },
  { books: [] },
]);
await check(authors("books(id)").gt("books.year", 1900).lt("id", 3), [{ books: [] }, { books: [{ id: 3 }] }]);
await ids(authors("id, books!inner(tags!inner())").eq("books.tags.label", "classic"), [1]);
await ids(authors("id, books!inner(id)").or("year.eq.1999,id.eq.9", { referencedTable: "books" }), [2]);
await ids(authors("id, books()").is("books", null), [3]);
await ids(books("id, authors(name)").order("authors(name)", { ascending: false }).limit(2), [4, 3]);
await check(authors("books(count)").eq("id", 1), [{ books: [{ count: 2 }] }]);
await check(authors("mentor:mentor_id(name), students:authors(id)").lt("id", 3), [
  { mentor: null, students: [{ id: 2 }, { id: 3 }] },
  { mentor: { name: "Ada" }, students: [] },
]);
await check(db.from("reviews").select("a:authors!writer_id(name), b:authors!reviews_subject_id_fkey(name)"), [
  { a: { name: "Bo" }, b: { name: "Ada" } },
]);
await fails(db.from("reviews").select("authors(name)"), 300, "PGRST201");
await fails(db.from("reviews").select("tags(id)"), 400, "PGRST200");

// Writes
const table = () => db.from("books");
await check(table().insert({ title: "New", author_id: 3 }).select("id, price, authors(name)").single(), {
  id: 5,
  price: 9.5,
  authors: { name: "Cy" },
});
const pair = [{ title: "A", price: 1 }, { title: "B" }];
await check(table().insert(pair).select("price"), [{ price: 1 }, { price: null }]);
await check(table().insert(pair, { defaultToNull: false }).select("price"), [{ price: 1 }, { price: 9.5 }]);
await counts(table().insert(pair, { count: "exact" }), 201, 2);
await check(table().upsert([{ id: 5, title: "Newer" }]).select("title, author_id"), [{ title: "Newer", author_id: 3 }]);
const names = [{ name: "Ada" }, { name: "Di" }];
await ids(db.from("authors").upsert(names, { onConflict: "name", ignoreDuplicates: true }).select(), [4]);
await check(table().update({ details: { a: [1] } }).eq("id", 5).select("details"), [{ details: { a: [1] } }]);
await counts(table().update({ year: 2000 }, { count: "exact" }).gt("id", 5), 204, 6);
await fails(table().delete().gt("id", 5).select().single(), 406, "PGRST116");
await fails(table().delete().gt("id", 5).maxAffected(5), 400, "PGRST124");
await ids(table().delete().eq("id", 5).select().rollback(), [5]);
await ids(table().delete().gte("id", 5).select(), [5, 6, 7, 8, 9, 10, 11]);
await fails(table().insert({ title: null }), 400, "23502");
await fails(db.from("authors").delete().eq("id", 1), 409, "23503");
await counts(db.from("notes").delete({ count: "exact" }).textSearch("body", "rat"), 204, 1);
console.log(`${checks} checks passed`);
