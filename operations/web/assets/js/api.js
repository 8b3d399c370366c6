// The HTTP API, as every program may use it, with the session's cookie and token instead of a signature.

const BASE = '/api/v1';
const READ_ATTEMPTS = 3;
const RETRY_MILLISECONDS = 200;
let csrf = '';
let pageHolders = 0;

export class Problem extends Error {
  constructor(status, body) {
    super(body.detail || body.message || body.title || `the node returned HTTP ${status}`);
    this.status = status;
    this.code = body.code ?? '';
    this.next = body.next ?? '';
  }
}

// A path of the API; every part is one segment, whatever is in it.
export function path(...parts) {
  return `${BASE}/${parts.map((part) => encodeURIComponent(part)).join('/')}`;
}

export function query(params) {
  const pairs = Object.entries(params).flatMap(([name, value]) =>
    (Array.isArray(value) ? value : [value]).filter((one) => one !== undefined && one !== null && one !== '').map((one) => [name, one]));
  const text = new URLSearchParams(pairs).toString();
  return text ? `?${text}` : '';
}

/** Keeps an ended session from leaving the page, until the returned function is called. */
export function holdPage() {
  pageHolders += 1;
  return () => { pageHolders -= 1; };
}

function signInAgain() {
  if (!pageHolders) location.assign('/signin');
}

async function fail(answer) {
  const body = await answer.json().catch(() => ({}));
  if (answer.status === 401) signInAgain();
  throw new Problem(answer.status, body);
}

/**
 * Repeats a read that got no response. Browsers drop connection attempts when their machine's addresses change, which
 * happens whenever a container starts on it. A write may have arrived, so it is never repeated.
 * @param {string} url
 * @param {RequestInit} options
 */
async function fetchWithRetries(url, options) {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await fetch(url, options);
    } catch (why) {
      if (why.name === 'AbortError' || options.method !== 'GET' || attempt === READ_ATTEMPTS) throw why;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MILLISECONDS));
  }
}

/**
 * Sends a request. `body` is sent as JSON unless it is a Blob.
 * @param {string} method
 * @param {string} url
 * @param {{body?: unknown, signal?: AbortSignal, headers?: Record<string, string>}} [options]
 */
export async function ask(method, url, { body, signal, headers = {} } = {}) {
  const raw = body instanceof Blob;
  const all = { ...headers };
  if (body !== undefined && !raw) all['content-type'] = 'application/json';
  if (method !== 'GET') all['x-stead-csrf'] = csrf;
  let answer;
  try {
    answer = await fetchWithRetries(url, { method, headers: all, signal, cache: 'no-store', body: body === undefined || raw ? body : JSON.stringify(body) });
  } catch (why) {
    if (why.name === 'AbortError') throw why;
    throw new Problem(0, { detail: 'the node is not responding', next: 'check that it is running, then try again' });
  }
  if (!answer.ok) await fail(answer);
  return answer;
}

/** @param {Response} response */
function readJson(response) {
  return response.json().catch((why) => {
    throw why instanceof TypeError ? new Problem(0, { detail: 'the connection was lost' }) : why;
  });
}

export async function get(url, signal) {
  return readJson(await ask('GET', url, { signal }));
}

/**
 * Gets an object from a route that reports a cut list in a header, and adds that as `truncated`.
 * @param {string} url
 * @param {AbortSignal} [signal]
 */
export async function getLimited(url, signal) {
  const response = await ask('GET', url, { signal });
  return { ...await readJson(response), truncated: response.headers.get('x-stead-truncated') === 'true' };
}

export async function post(url, body = {}, signal) {
  const text = await (await ask('POST', url, { body, signal })).text();
  return text ? JSON.parse(text) : {};
}

export const remove = (url) => ask('DELETE', url);

// Long work: lines of progress, then the result.
export async function steps(url, body, onProgress, signal) {
  const answer = await ask('POST', url, { body, signal });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  let result;
  for (;;) {
    const { done, value } = await reader.read();
    rest += value ?? '';
    const lines = rest.split('\n');
    rest = done ? '' : lines.pop();
    for (const line of lines.filter(Boolean)) {
      const step = JSON.parse(line);
      if (step.progress) onProgress?.(step.progress);
      else if (step.error) throw new Problem(answer.status, step.error);
      else result = step.result ?? step;
    }
    if (done) return result;
  }
}

// The live log. The browser comes back by itself, with the last position it saw. A page that nobody looks at
// lets go of its connection, of which a browser has only six for one node, and goes on where it was.
export function events(params, { onEvent, onState, signal }) {
  let source;
  let last;
  const open = () => {
    source = new EventSource(`${BASE}/events${query(last ? { ...params, from: last + 1 } : params)}`);
    source.onopen = () => onState?.(true, 'live');
    source.onerror = () => {
      // The node rejected the stream, for example because the key was revoked or the position was archived.
      const isRejected = source.readyState === EventSource.CLOSED;
      onState?.(false, isRejected ? 'stopped; reload the page' : 'reconnecting');
      if (isRejected) session().then(({ user }) => user || signInAgain(), () => {});
    };
    source.onmessage = (message) => {
      last = Number(message.lastEventId);
      onEvent({ position: last, ...JSON.parse(message.data) });
    };
  };
  document.addEventListener('visibilitychange', () => {
    source.close();
    if (!document.hidden) open();
  }, { signal });
  signal.addEventListener('abort', () => source.close());
  open();
}

export async function session() {
  const known = await (await fetch('/session', { cache: 'no-store' })).json();
  csrf = known.csrf ?? '';
  return known;
}

// Revoking an account's session also ends its cookie, and signs the user out of applications.
export async function signOut(me) {
  await remove(me.has_account ? path('account', 'credentials', me.access_key) : '/session');
  location.assign('/signin?out');
}

/**
 * Sends one body with progress; fetch cannot tell how much of an upload has left.
 * @param {string} url
 * @param {Blob} blob
 * @param {{onProgress?: (sent: number) => void, signal?: AbortSignal, type?: string, headers?: Record<string, string>, stallMs?: number}} [options]
 *   After `stallMs` without progress, the connection counts as lost.
 * @returns {Promise<any>}
 */
export function send(url, blob, { onProgress, signal, type, headers = {}, stallMs } = {}) {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    let watchdog;
    const expectProgress = () => {
      clearTimeout(watchdog);
      if (stallMs) watchdog = setTimeout(abort, stallMs);
    };
    request.open('PUT', url);
    for (const [name, value] of Object.entries({ ...headers, 'x-stead-csrf': csrf, 'content-type': type || 'application/octet-stream' })) request.setRequestHeader(name, value);
    request.upload.onprogress = (event) => {
      expectProgress();
      onProgress?.(event.loaded);
    };
    request.onloadend = () => {
      clearTimeout(watchdog);
      signal?.removeEventListener('abort', abort);
      let body = {};
      try { body = JSON.parse(request.responseText || '{}'); } catch { /* told by the status */ }
      if (request.status >= 200 && request.status < 300) resolve(body);
      else if (signal?.aborted) reject(new DOMException('stopped', 'AbortError'));
      else reject(new Problem(request.status, request.status ? body : { detail: 'the connection was lost' }));
    };
    signal?.addEventListener('abort', abort);
    expectProgress();
    request.send(blob);
  });
}
