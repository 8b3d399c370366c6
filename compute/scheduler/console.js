// @ts-check
// The console page for apps and jobs, virtual machines, or pipelines, depending on its path.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{name: string, state: string | null, ready: boolean, exit: number | null, restarts: number, node_name: string, reason: string, message: string}} Instance */
/** @typedef {{number: number, at: string, actor: string, summary: string}} Revision */
/** @typedef {{name: string, phase: string, message: string, rollback: string | null, revision: number, replicas: Record<string, number>, endpoints: string[], instances: Instance[], revisions: Revision[]}} Workload */

const POLL_MILLISECONDS = 2000;
const MAX_CHARACTERS = 100_000;
/** The node serves this from Debian's package. */
const NOVNC = '/novnc/core/rfb.js';
/** For each page, its title and its lists: the API path, a heading, and the command that fills it. @type {Record<string, [string, string[][]]>} */
const PAGES = {
  apps: ['Apps', [['apps', 'Apps', 'stead app up -f compose.yaml'], ['jobs', 'Jobs', 'stead job run IMAGE COMMAND']]],
  vms: ['Virtual machines', [['vms', 'Machines', 'stead vm create NAME --image FILE']]],
  ci: ['Pipelines', [['runs', 'Runs', 'stead ci run --pipeline NAME']]],
};

/** Repeats work until the user leaves the page. @param {AbortSignal} signal @param {() => Promise<unknown>} work */
async function repeat(signal, work) {
  await work();
  // The next poll recovers from an election or a restart.
  const again = () => setTimeout(() => signal.aborted || work().catch(() => {}).then(again), POLL_MILLISECONDS);
  again();
}

/** Appends text without terminal control sequences. @param {HTMLElement} screen @param {string} text */
function print(screen, text) {
  const follows = screen.scrollTop + screen.clientHeight >= screen.scrollHeight - 20;
  // oxlint-disable-next-line no-control-regex
  const plain = `${screen.textContent}${text}`.replace(/\x1b\[[0-9;?]*[A-Za-z]|\r|\x07/g, '').replace(/[^\n]\x08/g, '');
  screen.textContent = plain.slice(-MAX_CHARACTERS);
  if (follows) screen.scrollTop = screen.scrollHeight;
}

/** @param {PageContext} context @param {string} label */
function screenFor({ kit }, label) {
  const screen = kit.h('pre', { tabIndex: 0, role: 'log', 'aria-label': label });
  Object.assign(screen.style, { maxHeight: '28rem', overflow: 'auto', whiteSpace: 'pre-wrap' });
  return screen;
}

/** @param {Iterable<number>} bytes */
const toBase64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCodePoint(byte)).join(''));
/** @param {string} text */
const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.codePointAt(0) ?? 0);

/** A machine's serial console. @param {PageContext} context @param {string} url */
function serialConsole(context, url) {
  const { attempt, button, card, h, post } = context.kit;
  const screen = screenFor(context, 'Console output');
  const line = h('input', { 'aria-label': 'Console input', autocomplete: 'off', disabled: true });
  let session = '';
  /** @param {string} text */
  const send = (text) => attempt(() => post(session, { input: toBase64(new TextEncoder().encode(text)) }));
  const connect = () => attempt(async () => {
    const own = `${url}/sessions/${await post(`${url}/sessions`)}`;
    const decoder = new TextDecoder();
    [session, line.disabled] = [own, false];
    line.focus();
    await send('\r');
    for (let exit = null; exit === null && session === own;) {
      const response = await post(own, {}, context.signal);
      print(screen, decoder.decode(fromBase64(response.output[0]), { stream: true }));
      exit = response.exit;
    }
  });
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    send(`${line.value}\r`);
    line.value = '';
  };
  return card('Serial console', [button('Connect', connect), button('Send Ctrl-C', () => session && send('\x03'))], screen, h('form', { onsubmit }, line));
}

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

/** A machine's screen, keyboard and pointer. @param {PageContext} context @param {string} url */
function graphicalConsole(context, url) {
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
    const channel = new SessionChannel(context, `${url}/sessions/${await post(`${url}/sessions`, { command: ['screen'] }, context.signal)}`);
    display.hidden = false;
    const own = Object.assign(new Viewer(display, channel), { scaleViewport: true });
    viewer = own;
    own.addEventListener('connect', () => {
      status.textContent = 'Connected. Click the screen to type.';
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
    button('Send Ctrl-Alt-Del', () => viewer?.sendCtrlAltDel()),
  ];
  return card('Graphical console', tools, status, display);
}

/** @param {PageContext} context @param {string} kind @param {string} url @param {Workload} workload @param {string} page */
function actions({ kit, go }, kind, url, workload, page) {
  const { attempt, button, confirmButton, field, form, post, remove } = kit;
  const fields = () => Object.entries(workload.replicas).map(([service, value]) => field(service, service, { type: 'number', min: 0, value, required: true }));
  /** @param {Record<string, string>} values */
  const scale = (values) => post(`${url}/scale`, Object.fromEntries(Object.entries(values).map(([service, count]) => [service, Number(count)])));
  return [
    kind === 'apps' && button('Scale', () => form(`Scale ${workload.name}`, fields(), 'Scale', scale)),
    kind === 'apps' && confirmButton('Roll back', workload.name, 'The previous revision replaces this one. Volumes keep their data.', () => post(`${url}/rollback`)),
    kind === 'vms' && button('Start', () => attempt(() => scale({ vm: '1' }))),
    kind === 'vms' && confirmButton('Shut down', workload.name, 'The guest gets a minute to shut down.', () => scale({ vm: '0' })),
    confirmButton('Remove', workload.name, 'It stops, and its logs are deleted. Its volumes stay.', () => remove(url).then(() => go(`/${page}`))),
  ];
}

/** @param {PageContext} context @param {string} page @param {string} kind @param {string} name */
async function details(context, page, kind, name) {
  const { ago, card, get, h, path, put, table } = context.kit;
  const [url, state, log] = [path(kind, name), h('div', { class: 'stack' }), screenFor(context, 'Log')];
  let [cursor, shown] = ['', ''];
  await repeat(context.signal, async () => {
    /** @type {Workload} */
    const workload = await get(url, context.signal);
    if (shown !== JSON.stringify(workload)) {
      shown = JSON.stringify(workload);
      const instances = workload.instances.map((one) => [one.name, one.exit === null ? one.state ?? 'unknown' : `exited (${one.exit})`, String(one.restarts), one.node_name, one.message || one.reason]);
      const revisions = workload.revisions.map((one) => [`${one.number}${one.number === workload.revision ? ' (current)' : ''}`, ago(one.at), one.actor, one.summary]);
      const notes = [workload.message, workload.rollback].filter(Boolean).map((note) => h('p', { class: 'bad' }, note));
      put(state, card(`State: ${workload.phase}`, actions(context, kind, url, workload, page), notes, table(['Instance', 'State', 'Restarts', 'Node', 'Why'], instances)),
        card('Revisions', null, table(['Revision', 'Submitted', 'By', 'Source'], revisions)));
    }
    /** @type {{cursor: string, lines: {instance: string, text: string}[]}} */
    const logs = await get(`${url}/logs${cursor && `?cursor=${cursor}`}`, context.signal);
    cursor = logs.cursor;
    print(log, logs.lines.map((line) => `${page === 'apps' ? `${line.instance} | ` : ''}${line.text}\n`).join(''));
  });
  put(context.root, h('h1', {}, name), state, kind === 'vms' && [graphicalConsole(context, url), serialConsole(context, url)], card('Log', null, log));
}

/** @param {PageContext} context */
async function pipelines({ kit, signal, go }) {
  const { attempt, button, card, empty, get, h, path, post, table } = kit;
  /** @type {{name: string, repository: string, branch: string}[]} */
  const all = await get(path('pipelines'), signal);
  /** @param {string} name */
  const run = (name) => attempt(async () => go(`/ci?kind=runs&name=${(await post(path('pipelines', name, 'runs'))).name}`));
  const rows = all.map(({ name, repository, branch }) => [name, repository, branch, button('Run', () => run(name), name)]);
  const none = empty('plan', 'No pipelines', h('p', {}, 'Add one with ', h('code', {}, 'stead ci add NAME --repo URL'), '.'));
  return card('Repositories', null, rows.length ? table(['Pipeline', 'Repository', 'Branch', 'Action'], rows) : none);
}

/** @param {PageContext} context */
export default async function workloads(context) {
  const { root, signal, params, kit: { card, empty, get, h, path, put, table } } = context;
  const page = location.pathname.split('/')[1];
  const [title, lists] = PAGES[page];
  const [selected, name] = [lists.find(([kind]) => kind === params.get('kind')), params.get('name')];
  if (selected && name) return details(context, page, selected[0], name);
  const cards = h('div', { class: 'stack' });
  let shown = '';
  await repeat(signal, async () => {
    /** @type {Workload[][]} */
    const all = await Promise.all(lists.map(([kind]) => get(path(kind), signal)));
    if (shown === JSON.stringify(all)) return;
    shown = JSON.stringify(all);
    put(cards, lists.map(([kind, heading, command], index) => {
      const rows = all[index].map((one) => [
        h('a', { href: `/${page}?kind=${kind}&name=${one.name}` }, one.name), one.phase, one.endpoints.join(', '), one.rollback || one.message || one.revisions.at(-1)?.summary,
      ]).reverse();
      const none = empty('cluster', 'Nothing here yet', h('p', {}, 'Start with ', h('code', {}, command), '.'));
      return card(heading, null, rows.length ? table(['Name', 'State', 'Endpoints', 'Details'], rows) : none);
    }));
  });
  put(root, h('h1', {}, title), page === 'ci' && await pipelines(context), cards);
}
