// @ts-check
// Shows a VNC server with noVNC, through a session of the API.

/** @typedef {import('./kit.js').PageContext} PageContext */

/** The node serves this from Debian's package. */
const NOVNC = '/novnc/core/rfb.js';

/** @param {Iterable<number>} bytes */
const toBase64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCodePoint(byte)).join(''));
/** @param {string} text */
const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.codePointAt(0) ?? 0);

/** A session with the interface of a WebSocket, which noVNC accepts. */
class SessionChannel {
  binaryType = 'arraybuffer';
  protocol = '';
  readyState = 'open';
  onopen = () => {};
  onerror = () => {};
  /** @type {(event: {data: ArrayBufferLike}) => void} */
  onmessage = () => {};
  /** @type {(event: {code: number}) => void} */
  onclose = () => {};
  /** @type {number[]} */
  #queued = [];
  #isSending = false;
  #post;

  /** @param {PageContext} context @param {string} session The session's URL. */
  constructor({ kit }, session) {
    this.#post = (/** @type {object} */ body) => kit.post(session, body);
  }

  /** Delivers the output until the session ends. */
  async receive() {
    try {
      for (let exit = null; exit === null && this.readyState === 'open';) {
        const response = await this.#post({});
        if (response.output[0]) this.onmessage({ data: fromBase64(response.output[0]).buffer });
        exit = response.exit;
      }
    } catch (error) {
      if (this.readyState === 'open') throw error;
    } finally {
      this.close();
    }
  }

  /** Sends one request at a time, which keeps the input in order. @param {Uint8Array} bytes */
  async send(bytes) {
    this.#queued.push(...bytes);
    if (this.#isSending) return;
    this.#isSending = true;
    try {
      while (this.#queued.length) {
        const input = toBase64(this.#queued.splice(0));
        while ((await this.#post({ input })).busy);
      }
    } catch {
      this.close();
    }
    this.#isSending = false;
  }

  close() {
    if (this.readyState !== 'open') return;
    this.readyState = 'closed';
    // A session that has not ended yet expires by itself.
    this.#post({ close: true }).catch(() => {});
    queueMicrotask(() => this.onclose({ code: 1000 }));
  }
}

/**
 * @param {PageContext} context @param {string} title
 * @param {string} sessions The URL that opens a session. @param {object} request The body of that request.
 * @param {boolean} [viewOnly] Sends no input. The server must enforce it.
 */
export function screenCard(context, title, sessions, request, viewOnly = false) {
  const { attempt, button, card, h, post } = context.kit;
  const [display, status] = [h('div', { role: 'application', 'aria-label': 'Screen', hidden: true }), h('p', { role: 'status' }, 'Not connected.')];
  Object.assign(display.style, { height: '75vh' });
  /** @type {{disconnect(): void, focus(): void, sendCtrlAltDel(): void} | undefined} */
  let viewer;
  const connect = () => attempt(async () => {
    const { default: Viewer } = await import(NOVNC).catch(() => {
      throw Object.assign(new Error('the node that serves this console lacks noVNC'), { next: 'run `apt install novnc` on it, and reload this page' });
    });
    viewer?.disconnect();
    const channel = new SessionChannel(context, `${sessions}/${await post(sessions, request, context.signal)}`);
    display.hidden = false;
    const own = Object.assign(new Viewer(display, channel), { scaleViewport: true, viewOnly });
    viewer = own;
    own.addEventListener('connect', () => {
      status.textContent = viewOnly ? 'Connected.' : 'Connected. Click the screen to type.';
      own.focus();
    });
    own.addEventListener('disconnect', () => {
      if (viewer === own) [viewer, display.hidden, status.textContent] = [undefined, true, 'Disconnected.'];
    });
    await channel.receive();
  });
  context.signal.addEventListener('abort', () => viewer?.disconnect());
  const tools = [
    button('Show screen', connect),
    button('Full screen', () => viewer && attempt(() => display.requestFullscreen().then(() => viewer?.focus()))),
    !viewOnly && button('Send Ctrl-Alt-Del', () => viewer?.sendCtrlAltDel()),
  ];
  return card(title, tools, status, display);
}
