// @ts-check
// The invoice process as a script. n8n-workflow.json is the same process for n8n.

import { Client, streamName } from '../n8n/client.js';

const AUTOMATIC_LIMIT_CENTS = 50_000;
const { env } = /** @type {any} */ (globalThis).process;
const client = new Client({ server: env.STEAD_SERVER, accessKey: env.STEAD_ACCESS_KEY, secretKey: env.STEAD_SECRET_KEY });

/** @typedef {{id: string, stream: string, type: string, data: any, correlation_id: string}} StreamEvent */

/**
 * The cause's id is also the idempotency key, so an event that is delivered twice has one effect.
 * @type {(cause: StreamEvent, stream: string, type: string, data: object) => Promise<unknown>}
 */
const append = (cause, stream, type, data) => client.call('POST', `streams/${stream}`, { json: { events: [{ type, data }], causation_id: cause.id, idempotency_key: cause.id } });

/** @param {StreamEvent} event */
async function validate(event) {
  const { key, cid, size } = event.data;
  // A folder marker, or a file whose content is not yet written.
  if (size === 0) return undefined;
  const stream = await streamName('invoices', key);
  /** @type {{value: {lines: {cents: number}[], total_cents: number}}} */
  const { value } = await client.call('GET', `values/invoices/${key}`);
  if (value.lines.reduce((sum, line) => sum + line.cents, 0) !== value.total_cents) return append(event, stream, 'Rejected', { reason: 'the lines do not add up to the total' });
  return append(event, stream, 'Validated', { invoice: { '/': cid }, key, total_cents: value.total_cents });
}

/** @param {StreamEvent} event */
async function approve(event) {
  if (event.data.total_cents <= AUTOMATIC_LIMIT_CENTS) await append(event, event.stream, 'Approved', { by: 'automatic' });
}

/**
 * The key of a stream's invoice, if it was validated. The stream's name may hold only a digest of it.
 * @type {(stream: string) => Promise<string | undefined>}
 */
async function validatedKey(stream) {
  for (let page = { events: /** @type {StreamEvent[]} */ ([]), next: 0, more: true }; page.more;) {
    page = await client.call('GET', `streams/${stream}`, { query: { after: page.next } });
    const validated = page.events.find(({ type }) => type === 'Validated');
    if (validated) return validated.data.key ?? stream.slice('invoices/'.length);
  }
  return undefined;
}

/** @param {StreamEvent} event */
async function archive(event) {
  const key = await validatedKey(event.stream);
  if (key === undefined) return;
  const { value } = await client.call('GET', `values/invoices/${key}`);
  const headers = { 'x-stead-meta-causation-id': event.id, 'x-stead-meta-correlation-id': event.correlation_id };
  const path = `archive/${key}`;
  await client.call('PUT', `objects/${path}`, { json: value, headers });
  await append(event, event.stream, 'Archived', { path });
}

/** @type {[(event: StreamEvent) => Promise<unknown>, string, string][]} */
const steps = [[validate, 'bucket/invoices', 'object.put'], [approve, 'invoices/*', 'Validated'], [archive, 'invoices/*', 'Approved']];
await Promise.all(steps.map(async ([handle, source, type]) => {
  await client.call('PUT', `subscriptions/${handle.name}`, { json: { source, types: [type] } });
  await client.consume(handle.name, handle, { signal: new AbortController().signal, attempts: 5, onError: (error) => console.error(`${handle.name}: ${error.message}`) });
}));
