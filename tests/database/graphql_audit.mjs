// Runs the GraphQL over HTTP audit, and validates the introspected schema with graphql-js. Arguments: URL KEY:SECRET
import assert from "node:assert/strict";
import { buildClientSchema, getIntrospectionQuery, validateSchema } from "graphql";
import { auditServer } from "graphql-http";

const [url, token] = process.argv.slice(2);
const fetchFn = (input, options = {}) =>
  fetch(input, { ...options, headers: { ...options.headers, authorization: `Bearer ${token}` } });

const results = await auditServer({ url, fetchFn });
const failed = results.filter((result) => result.status !== "ok");
assert.deepEqual(failed.map((result) => `${result.name}: ${result.reason}`), []);
const required = results.filter((result) => result.name.startsWith("MUST"));
assert.ok(required.length > 0);

const body = JSON.stringify({ query: getIntrospectionQuery() });
const response = await fetchFn(url, { method: "POST", headers: { "content-type": "application/json" }, body });
const { data, errors } = await response.json();
assert.equal(errors, undefined);
const schema = buildClientSchema(data);
assert.deepEqual(validateSchema(schema), []);
assert.equal(String(schema.getQueryType().getFields().books.type), "[books!]!");
assert.deepEqual(Object.keys(schema.getSubscriptionType().getFields()), ["books_feed"]);
console.log(`${results.length} audits (${required.length} required), ${failed.length} failed`);
