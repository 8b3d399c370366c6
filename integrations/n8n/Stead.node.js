// @ts-check
// Actions on objects and events, and queries.

const { Client, streamName } = require('./client.js');

/** @typedef {{client: Client, text: (name: string) => any, json: (name: string) => any, node: any, index: number}} Call `node` is n8n's IExecuteFunctions. */

/** @type {Record<string, [string, string, unknown, string?]>} The label, type, default and description of each parameter. */
const PARAMETERS = {
  path: ['Object', 'string', '', 'BUCKET/KEY'],
  prefix: ['Prefix', 'string', '', 'BUCKET or BUCKET/PREFIX'],
  property: ['Binary Property', 'string', 'data'],
  stream: ['Stream', 'string', ''],
  streamKey: ['Stream Key', 'string', '', 'Any text, such as a file name. Each key has its own stream below Stream.'],
  type: ['Event Type', 'string', ''],
  data: ['Data', 'json', '{}'],
  expected: ['Expected Version', 'string', '', 'Fail unless the stream is at this version. 0 is a new stream.'],
  key: ['Idempotency Key', 'string', '', 'Prevents a duplicate when the workflow runs again for the same event'],
  cause: ['Causation ID', 'string', '', 'The id of the event that led to this'],
  correlation: ['Correlation ID', 'string', ''],
  subject: ['Object or Event', 'string', '', 'BUCKET/KEY, doc:DATABASE/COLLECTION/ID, or the id of an event'],
  database: ['Database', 'string', ''],
  sql: ['SQL', 'string', '', 'One statement. Pass values as parameters: ?1, ?2 and so on.'],
  parameters: ['Parameters', 'json', '[]'],
};

/** @type {(call: Call, type: string, content: {json?: unknown, body?: BufferSource}) => Promise<object>} */
function put({ client, text }, type, content) {
  const headers = [['content-type', type], ['x-stead-meta-causation-id', text('cause')], ['x-stead-meta-correlation-id', text('correlation')]];
  return client.call('PUT', `objects/${text('path')}`, { ...content, headers: Object.fromEntries(headers.filter(([, value]) => value)) });
}

/** @param {Call} call */
async function download({ client, text, node }) {
  const response = await client.send('GET', `objects/${text('path')}`);
  const bytes = /** @type {any} */ (globalThis).Buffer.from(await response.arrayBuffer());
  const file = await node.helpers.prepareBinaryData(bytes, text('path').split('/').pop(), response.headers.get('content-type'));
  return { json: { path: text('path'), cid: response.headers.get('x-stead-cid') }, binary: { [text('property')]: file } };
}

/** @param {Call} call */
async function upload(call) {
  const [{ helpers }, property] = [call.node, call.text('property')];
  return put(call, helpers.assertBinaryData(call.index, property).mimeType, { body: await helpers.getBinaryDataBuffer(call.index, property) });
}

/** @param {Call} call */
async function list({ client, text }) {
  const [bucket, ...prefix] = text('prefix').split('/');
  const objects = [];
  let cursor;
  do {
    const page = await client.call('GET', `objects/${bucket}`, { query: { prefix: prefix.join('/'), cursor } });
    objects.push(...page.items);
    cursor = page.next;
  } while (cursor);
  return objects;
}

/** @param {Call['text']} text */
async function streamPath(text) {
  const key = String(text('streamKey') ?? '');
  return `streams/${key === '' ? text('stream') : await streamName(text('stream'), key)}`;
}

/** @param {Call} call */
async function append({ client, text, json }) {
  const request = {
    events: [{ type: text('type'), data: json('data') }],
    expected_version: text('expected') === '' ? null : Number(text('expected')),
    // A key also makes the client's own retries safe.
    idempotency_key: text('key') || crypto.randomUUID(),
    causation_id: text('cause') || null,
    correlation_id: text('correlation') || null,
  };
  if (Number.isNaN(request.expected_version)) throw new Error('The expected version must be a number');
  return client.call('POST', await streamPath(text), { json: request });
}

/** @param {Call} call */
async function read({ client, text }) {
  /** @type {object[]} */
  const events = [];
  for (let page = { events: [], next: 0, more: true }; page.more;) {
    page = await client.call('GET', await streamPath(text), { query: { after: page.next } });
    events.push(...page.events);
  }
  return events;
}

/** @param {Call} call */
async function query({ client, text, json }) {
  const operations = [{ op: 'sql', sql: text('sql'), parameters: json('parameters') }];
  /** @type {{results: {columns: string[], rows: unknown[][], changes: number}[]}} */
  const { results: [{ columns, rows, changes }] } = await client.call('POST', `databases/${text('database')}/transaction`, { json: operations, once: true });
  return columns.length ? rows.map((row) => Object.fromEntries(columns.map((column, index) => [column, row[index]]))) : { changes };
}

/** @type {Record<string, [string, string, (call: Call) => Promise<any>]>} The label, parameters and code of each operation. */
const OPERATIONS = {
  readValue: ['Read a Typed Object', 'path', ({ client, text }) => client.call('GET', `values/${text('path')}`)],
  putJson: ['Write JSON', 'path data cause correlation', (call) => put(call, 'application/json', { json: call.json('data') })],
  download: ['Download a File', 'path property', download],
  upload: ['Upload a File', 'path property cause correlation', upload],
  list: ['List Objects', 'prefix', list],
  delete: ['Delete an Object', 'path', ({ client, text }) => client.call('DELETE', `objects/${text('path')}`)],
  append: ['Append an Event', 'stream streamKey type data expected key cause correlation', append],
  read: ['Read a Stream', 'stream streamKey', read],
  links: ['Find Links', 'subject', ({ client, text }) => client.call('GET', 'links', { query: { of: text('subject') } })],
  sql: ['Run SQL', 'database sql parameters', query],
};

class Stead {
  description = {
    displayName: 'Stead',
    name: 'stead',
    icon: 'fa:database',
    group: ['transform'],
    version: 1,
    description: 'Works with objects, events and databases in Stead',
    defaults: { name: 'Stead' },
    inputs: ['main'],
    outputs: ['main'],
    credentials: [{ name: 'steadApi', required: true }],
    properties: [
      { displayName: 'Operation', name: 'operation', type: 'options', noDataExpression: true, default: 'append', options: Object.entries(OPERATIONS).map(([value, [name]]) => ({ name, value, action: name })) },
      ...Object.entries(PARAMETERS).map(([name, [displayName, type, initial, description]]) => {
        const operation = Object.keys(OPERATIONS).filter((key) => OPERATIONS[key][1].split(' ').includes(name));
        return { displayName, name, type, default: initial, description, noDataExpression: name === 'sql', displayOptions: { show: { operation } } };
      }),
    ],
  };

  /** @this {any} n8n's IExecuteFunctions */
  async execute() {
    const client = new Client(await this.getCredentials('steadApi'));
    const output = [];
    for (const index of this.getInputData().keys()) {
      /** @param {string} name */
      const text = (name) => this.getNodeParameter(name, index);
      /** @param {string} name */
      const json = (name) => (typeof text(name) === 'string' ? JSON.parse(text(name)) : text(name));
      try {
        const [, , run] = OPERATIONS[text('operation')];
        const results = [await run({ client, text, json, node: this, index })].flat();
        output.push(...results.map((result) => ({ ...(run === download ? result : { json: result }), pairedItem: index })));
      } catch (error) {
        if (!this.continueOnFail()) throw error;
        output.push({ json: { error: /** @type {Error} */ (error).message }, pairedItem: index });
      }
    }
    return [output];
  }
}

module.exports = { Stead };
