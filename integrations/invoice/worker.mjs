// @ts-check
// The invoice process as a script. n8n-workflow.json is the same process for n8n.

import { Client } from '../n8n/client.js';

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
  const path = `invoices/${event.data.key}`;
  /** @type {{value: {lines: {cents: number}[], total_cents: number}}} */
  const { value } = await client.call('GET', `values/${path}`);
  if (value.lines.reduce((sum, line) => sum + line.cents, 0) !== value.total_cents) return append(event, path, 'Rejected', { reason: 'the lines do not add up to the total' });
  return append(event, path, 'Validated', { invoice: { '/': event.data.cid }, total_cents: value.total_cents });
}

/** @param {StreamEvent} event */
async function approve(event) {
  if (event.data.total_cents <= AUTOMATIC_LIMIT_CENTS) await append(event, event.stream, 'Approved', { by: 'automatic' });
}

/** @param {StreamEvent} event */
async function archive(event) {
  const { value } = await client.call('GET', `values/${event.stream}`);
  const headers = { 'x-stead-meta-causation-id': event.id, 'x-stead-meta-correlation-id': event.correlation_id };
  const path = event.stream.replace('invoices', 'archive');
  await client.call('PUT', `objects/${path}`, { json: value, headers });
  await append(event, event.stream, 'Archived', { path });
}

/** @type {[(event: StreamEvent) => Promise<unknown>, string, string][]} */
const steps = [[validate, 'bucket/invoices', 'object.put'], [approve, 'invoices/*', 'Validated'], [archive, 'invoices/*', 'Approved']];
await Promise.all(steps.map(async ([handle, source, type]) => {
  await client.call('PUT', `subscriptions/${handle.name}`, { json: { source, types: [type] } });
  await client.consume(handle.name, handle, { signal: new AbortController().signal, attempts: 5, onError: (error) => console.error(`${handle.name}: ${error.message}`) });
}));
