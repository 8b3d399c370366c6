// @ts-check
// A client of Stead's HTTP API. It signs requests, and tries the next server while one is unavailable.

/** @typedef {{server: string, accessKey: string, secretKey: string}} Credentials `server` lists URLs, separated by commas. */
/** @typedef {{query?: Record<string, unknown>, json?: unknown, body?: BufferSource, headers?: Record<string, string>, signal?: AbortSignal, once?: boolean}} Options */
/** @typedef {{id: string, stream: string, type: string, data: any, correlation_id: string}} StreamEvent */

const RETRY_MS = 60_000;
const RESPONSE_MS = 30_000;
/** The server sends a comment every few seconds. */
const SILENCE_MS = 20_000;
const MAX_STREAM_NAME = 200;

const encoder = new TextEncoder();
/** @param {ArrayBuffer} bytes */
const hex = (bytes) => Array.from(new Uint8Array(bytes), (byte) => byte.toString(16).padStart(2, '0')).join('');
/** @param {BufferSource} bytes */
const sha256 = async (bytes) => hex(await crypto.subtle.digest('SHA-256', bytes));
/** @param {unknown} text */
const encode = (text) => encodeURIComponent(String(text)).replace(/[!'()*]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);
/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

/** @type {(key: BufferSource, text: string) => Promise<ArrayBuffer>} */
async function hmac(key, text) {
  return crypto.subtle.sign('HMAC', await crypto.subtle.importKey('raw', key, { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']), encoder.encode(text));
}

/** The server has refused the request. */
class Refused extends Error {}

/** @param {string} segment */
const isDotSegment = (segment) => segment === '.' || segment === '..';

/**
 * Encodes RESOURCE/BUCKET/KEY or a shorter path. URL parsers remove the segments . and .., so a key that has one is
 * sent as a single segment.
 * @param {string} path
 */
function encodePath(path) {
  const segments = path.split('/');
  if (segments.slice(2).some(isDotSegment)) segments.push(segments.splice(2).join('/'));
  if (segments.some(isDotSegment)) throw new Refused('A name cannot be . or ..');
  return segments.map(encode).join('/');
}

/**
 * The stream below `parent` for any text, such as an object's key. Different texts get different streams.
 *
 * Text that is valid in a stream name, and has no colon, stays as it is. Other text becomes its readable part, a colon,
 * and 128 bits of its SHA-256.
 * @type {(parent: string, text: string) => Promise<string>}
 */
async function streamName(parent, text) {
  const plain = `${parent}/${text}`;
  if (plain.length <= MAX_STREAM_NAME && text.split('/').every((segment) => /^[\w.-]+$/.test(segment) && !isDotSegment(segment))) return plain;
  const digest = `:${(await sha256(encoder.encode(text))).slice(0, 32)}`;
  const room = MAX_STREAM_NAME - parent.length - '/'.length - digest.length;
  if (room < 0) throw new Refused(`A stream with a key can have at most ${parent.length + room} characters`);
  return `${parent}/${text.replace(/[^\w.-]+/g, '_').slice(0, room)}${digest}`;
}

class Client {
  /** @param {Credentials} credentials */
  constructor(credentials) {
    this.credentials = credentials;
    this.servers = credentials.server.split(/[\s,]+/).filter(Boolean).map((url) => new URL(url));
    this.current = 0;
  }

  /**
   * Adds an AWS Signature Version 4.
   * @type {(method: string, url: URL, own: Record<string, string>, body: BufferSource | undefined) => Promise<Record<string, string>>}
   */
  async sign(method, url, own, body) {
    const [time, hash] = [new Date().toISOString().replace(/[-:]|\.\d+/g, ''), await sha256(body ?? new Uint8Array())];
    const headers = { ...own, 'x-amz-content-sha256': hash, 'x-amz-date': time };
    const signed = Object.entries({ ...headers, host: url.host }).sort(([a], [b]) => (a < b ? -1 : 1));
    const [names, scope] = [signed.map(([name]) => name).join(';'), [time.slice(0, 8), 'stead', 'stead', 'aws4_request']];
    const lines = signed.map(([name, value]) => `${name}:${value.trim().replace(/ +/g, ' ')}`);
    const canonical = [method, url.pathname.replaceAll('%2F', '/'), url.search.slice(1), ...lines, '', names, hash].join('\n');
    let key = encoder.encode(`AWS4${this.credentials.secretKey}`).buffer;
    for (const part of [...scope, ['AWS4-HMAC-SHA256', time, scope.join('/'), await sha256(encoder.encode(canonical))].join('\n')]) key = await hmac(key, part);
    return { ...headers, authorization: `AWS4-HMAC-SHA256 Credential=${this.credentials.accessKey}/${scope.join('/')}, SignedHeaders=${names}, Signature=${hex(key)}` };
  }

  /**
   * Sends a request below /api/v1/. With `once`, it is repeated only if it cannot have reached a server.
   * @type {(method: string, path: string, options?: Options) => Promise<Response>}
   */
  async send(method, path, { query = {}, json, body, headers = {}, signal, once = false } = {}) {
    const search = Object.entries(query).filter(([, value]) => value !== undefined && value !== '').sort(([a], [b]) => (a < b ? -1 : 1));
    const target = `/api/v1/${encodePath(path)}?${search.map((pair) => pair.map(encode).join('=')).join('&')}`;
    const [content, deadline] = [json === undefined ? body : encoder.encode(JSON.stringify(json)), Date.now() + RETRY_MS];
    for (;;) {
      const [url, timeout] = [new URL(target, this.servers[this.current]), new AbortController()];
      const timer = setTimeout(() => timeout.abort(), RESPONSE_MS + (content?.byteLength ?? 0) / 100);
      try {
        const options = { method, headers: await this.sign(method, url, headers, content), signal: signal ? AbortSignal.any([signal, timeout.signal]) : timeout.signal };
        const response = await fetch(url, { ...options, ...(content && { body: content }), redirect: 'error' });
        if (response.ok) return response;
        const problem = await response.json().catch(() => ({ code: response.status, detail: response.statusText }));
        throw new ([502, 503, 504].includes(response.status) ? Error : Refused)(`${problem.code}: ${problem.detail}`);
      } catch (error) {
        const isUnsent = /** @type {any} */ (error).cause?.code === 'ECONNREFUSED';
        if (error instanceof Refused || signal?.aborted || (once && !isUnsent) || Date.now() > deadline) throw error;
        this.current = (this.current + 1) % this.servers.length;
      } finally {
        clearTimeout(timer);
      }
      await sleep(500);
    }
  }

  /** @type {(method: string, path: string, options?: Options) => Promise<any>} */
  async call(method, path, options) {
    const text = await (await this.send(method, path, options)).text();
    return text ? JSON.parse(text) : {};
  }

  /**
   * Yields a subscription's events with their receipts, until the connection ends.
   * @param {string} name
   * @param {AbortSignal} signal
   * @returns {AsyncGenerator<[StreamEvent, string]>}
   */
  async *events(name, signal) {
    const connection = new AbortController();
    try {
      const response = await this.send('GET', `subscriptions/${name}/events`, { signal: AbortSignal.any([signal, connection.signal]) });
      const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
      for (let buffer = ''; ;) {
        const timer = setTimeout(() => connection.abort(), SILENCE_MS);
        const chunk = await reader?.read().finally(() => clearTimeout(timer));
        if (!chunk || chunk.done) return;
        const messages = (buffer + chunk.value).split('\n\n');
        buffer = messages.pop() ?? '';
        for (const [id, data] of messages.map((message) => message.split('\n'))) {
          if (data) yield [JSON.parse(data.slice('data: '.length)), id.slice('id: '.length)];
        }
      }
    } finally {
      connection.abort();
    }
  }

  /**
   * Handles a subscription's events in order, and acknowledges each afterwards. One that keeps failing becomes a dead letter.
   * @param {string} name
   * @param {(event: StreamEvent) => Promise<unknown>} handle
   * @param {{signal: AbortSignal, attempts: number, onError: (error: Error) => void}} options
   */
  async consume(name, handle, { signal, attempts, onError }) {
    while (!signal.aborted) {
      try {
        for await (const [event, receipt] of this.events(name, signal)) {
          let error;
          for (let attempt = 0; attempt < attempts && error !== null; attempt += 1) {
            if (attempt) await sleep(Math.min(250 * 2 ** attempt, RETRY_MS));
            if (signal.aborted) return;
            error = await handle(event).then(() => null, (failure) => String(failure?.message ?? failure));
          }
          await this.call('POST', `subscriptions/${name}/ack`, { json: { receipt, error }, signal });
        }
      } catch (error) {
        if (!signal.aborted) onError(/** @type {Error} */ (error));
        if (error instanceof Refused) await sleep(5000);
      }
      await sleep(250);
    }
  }
}

module.exports = { Client, streamName };
