// @ts-check
// The console page for apps and jobs, virtual machines, or pipelines, depending on its path.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{name: string, state: string | null, ready: boolean, exit: number | null, restarts: number, node_name: string, reason: string, message: string}} Instance */
/** @typedef {{number: number, at: string, actor: string, summary: string}} Revision */
/** @typedef {{name: string, held: boolean, phase: string, message: string, rollback: string | null, revision: number, replicas: Record<string, number>, endpoints: string[], instances: Instance[], revisions: Revision[], urls?: string[], rollback_to?: number, gang?: {attempt: number, max_attempts: number}}} Workload */
/** @typedef {{name: string, summary: string, sign_in: string | null, settings: Record<string, {default: string, help: string, required: boolean}>, repository?: string, category?: string | null, tags?: string[], outdated?: boolean, privileges?: string[], problem?: string | null, documentation?: string | null, default_app_name?: string}} Template */
/** @typedef {{name: string, url: string, fetched: string, templates: number, refused: number}} Repository */
/** @typedef {{template?: string | null, compose?: {text: string, env: string, web_port: string} | null, host?: string | null, settings: Values, installed_template?: Template | null}} Installation */
/** @typedef {{name: string, held: boolean, phase: string, endpoints: string[], url: string | null, first_sign_in: string, admin_password_secret: string | null, generated_secrets: string[], notes: string[]}} Installed */
/** @typedef {Record<string, string>} Values */

const POLL_MILLISECONDS = 2000;
const UNMOUNT_REFUSAL = /^data (would|may) lose its mount/;
const PRIVILEGES_REFUSAL = 'the template needs privileges on the node: ';
const TILES_PER_PAGE = 60;
const MAX_PORT_LINKS = 5;
const MAX_CHARACTERS = 100_000;
const OMITTED_LINES = '[Earlier lines are not shown.]\n';
/** The node serves this from Debian's package. */
/** For each page, its title and its lists: the API path, a heading, and the command that fills it if no form does. @type {Record<string, [string, string[][]]>} */
const PAGES = {
  apps: ['Apps', [['apps', 'Apps'], ['jobs', 'Jobs', 'stead job run IMAGE COMMAND']]],
  vms: ['Virtual machines', [['vms', 'Machines']]],
  ci: ['Pipelines', [['runs', 'Runs', 'stead ci run --pipeline NAME']]],
};
/** The address and the label of the form that adds to a list. @type {Record<string, string[]>} */
const ADD = { apps: ['/apps?install', 'Install an app'], vms: ['/vms?create', 'Create a machine'] };

/**
 * Repeats work until the user leaves the page. While it fails, a notice replaces `live`, which would be outdated.
 * @param {PageContext} context @param {HTMLElement[]} live @param {() => Promise<unknown>} work
 * @returns {Promise<HTMLElement>} The place of that notice.
 */
async function repeat({ signal, kit: { failed, h, put } }, live, work) {
  await work();
  const notice = h('div', {});
  let shown = '';
  /** @param {Error} [why] */
  const report = (why) => {
    if (shown === (why?.message ?? '')) return;
    shown = why?.message ?? '';
    put(notice, why && failed(why));
    for (const element of live) element.style.display = why ? 'none' : '';
  };
  // The next poll recovers from an election or a restart.
  const again = () => setTimeout(() => signal.aborted || work().then(() => report(), report).then(again), POLL_MILLISECONDS);
  again();
  return notice;
}

/** Appends text without terminal control sequences. @param {HTMLElement} screen @param {string} text */
function print(screen, text) {
  const follows = screen.scrollTop + screen.clientHeight >= screen.scrollHeight - 20;
  // oxlint-disable-next-line no-control-regex
  const plain = `${screen.textContent}${text}`.replace(/\x1b\[[0-9;?]*[A-Za-z]|\r|\x07/g, '').replace(/[^\n]\x08/g, '');
  screen.textContent = plain.length > MAX_CHARACTERS ? OMITTED_LINES + plain.slice(-MAX_CHARACTERS) : plain;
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

/**
 * A form that starts work on the node, and shows its steps. After a failure, the form keeps its values.
 * @param {PageContext} context @param {unknown[]} fields @param {string} verb
 * @param {(values: Values, element: HTMLFormElement, run: (url: string, body: object) => Promise<any>) => Promise<unknown>} work
 */
function procedureForm(context, fields, verb, work) {
  const { root, signal, kit: { failed, h, put, steps } } = context;
  const [log, status] = [screenFor(context, 'Progress'), h('div', { class: 'stack' })];
  const inputs = h('fieldset', { class: 'stack' }, fields, h('div', { class: 'row' }, h('button', { type: 'submit', class: 'primary' }, verb)));
  /** @param {string} url @param {object} body */
  const run = async (url, body) => {
    const result = await steps(url, body, (/** @type {{message?: string}} */ { message }) => message && print(log, `${message}\n`), signal);
    if (!result) throw new Error('the connection was interrupted, and the work may still be running');
    return result;
  };
  /** @param {Event} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    const values = /** @type {Values} */ (Object.fromEntries(new FormData(element)));
    const pending = work(values, element, run);
    inputs.disabled = true;
    put(log);
    put(status, h('progress', { 'aria-label': 'Working' }), h('p', { class: 'quiet' }, 'This can take some minutes. It continues if you leave the page.'), log);
    status.scrollIntoView({ block: 'nearest' });
    try {
      const outcome = await pending;
      if (outcome) put(root, outcome, log.textContent && h('details', { open: log.textContent.includes('warning:') }, h('summary', {}, 'Steps'), log));
      scrollTo(0, 0);
    } catch (why) {
      put(status, failed(why), log.textContent && log);
      status.scrollIntoView({ block: 'center' });
    }
    inputs.disabled = false;
  };
  const element = h('form', { class: 'card stack installer', onsubmit }, inputs, status);
  return element;
}

/** @param {PageContext} context @param {string} url @param {string} text */
const openLink = ({ kit }, url, text) => kit.h('a', { class: 'button primary small', href: url, target: '_blank', rel: 'noopener' }, text);

/** @param {PageContext} context @returns {Promise<boolean>} */
async function hasIngress({ signal, kit: { get, path } }) {
  /** @type {{items: {name: string, running: boolean}[]}} */
  const modules = await get(path('modules'), signal);
  return modules.items.some((one) => one.name === 'ingress' && one.running);
}

/** Links to an app's published ports, for a node that serves no host names. @param {PageContext} context @param {string[]} endpoints */
function portLinks(context, endpoints) {
  const ports = endpoints.flatMap((one) => /^(\d+)\/tcp$/.exec(one)?.[1] ?? []);
  const hosts = endpoints.filter((one) => !/^\d+\/(tcp|udp)$/.test(one));
  return [
    ports.slice(0, MAX_PORT_LINKS).map((port) => openLink(context, `http://${location.hostname}:${port}/`, `Open port ${port}`)),
    hosts.length > 0 && context.kit.h('span', { class: 'quiet' }, `The service ingress is off, so this node does not serve ${hosts.join(', ')}.`),
  ];
}

/** The way into a held app, and its release. @param {PageContext} context @param {string} name */
function holdCard(context, name) {
  const { go, kit: { attempt, button, card, confirmButton, dialog, h, path, post } } = context;
  const open = button('Open as administrator', () => attempt(async () => {
    /** @type {{links: string[]}} */
    const { links } = await post(path('apps', name, 'links'));
    const buttons = links.map((link) => openLink(context, link, `Open ${new URL(link).hostname}`));
    const note = links.length ? 'Each link admits any browser that opens it within ten minutes.' : 'It has no host name, and only the nodes can reach its published ports.';
    dialog(`Open ${name}`, h('div', { class: 'stack' }, h('p', {}, note), h('div', { class: 'row' }, buttons)));
  }));
  const release = confirmButton('Release', name, 'Everyone can then reach it. If it has no administrator yet, its next visitor can become one.',
    () => post(path('apps', name, 'release')).then(() => go(`/apps?kind=apps&name=${name}`)));
  return card('Held', [open, release], h('p', {}, "Only Stead's administrators can reach this app. Open it, create its administrator, and then release it."));
}

/** @param {PageContext} context @param {string} secret */
function passwordButton({ kit: { attempt, button, cidText, dialog, get, h, path } }, secret) {
  return button('Show first password', () => attempt(async () => {
    const { value } = await get(path('secrets', secret));
    dialog('First password', h('div', { class: 'stack' }, cidText(value, 'password'), h('p', { class: 'quiet' }, 'It no longer works once you have changed it in the app.')));
  }));
}

/** The user names, passwords and keys of an app from a repository. @param {PageContext} context @param {string[]} secrets */
function generatedButton({ kit: { attempt, button, cidText, dialog, get, h, path, table } }, secrets) {
  /** @param {string} secret */
  const show = (secret) => attempt(async () => dialog(secret, cidText((await get(path('secrets', secret))).value, 'value')));
  const rows = () => secrets.map((secret) => [secret.split('.').at(-1), button('Show', () => show(secret), secret)]);
  const note = "The app's manual says which of them you sign in with.";
  return secrets.length > 0 && button('Generated passwords', () => dialog('Generated passwords', h('div', { class: 'stack' }, h('p', { class: 'quiet' }, note), table(['Name', 'Value'], rows()))));
}

/** @param {PageContext} context @param {Installed} app */
async function installed(context, { name, held, phase, endpoints, url, first_sign_in: firstSignIn, admin_password_secret: secret, generated_secrets: generated, notes }) {
  const { card, h, withCode } = context.kit;
  const open = await hasIngress(context) ? url && openLink(context, url, `Open ${name}`) : portLinks(context, endpoints);
  const links = h('div', { class: 'row' }, !held && phase !== 'stopped' && open, secret && passwordButton(context, secret), generatedButton(context, generated),
    h('a', { class: 'button small', href: `/apps?kind=apps&name=${name}` }, 'Show details'));
  return [h('h1', {}, phase === 'stopped' ? `${name} has stopped` : `${name} is ${phase}`), card(url ?? 'It has no web address', null, firstSignIn && h('p', {}, firstSignIn), links),
    held && holdCard(context, name),
    notes.length > 0 && card('Notes', null, notes.map((note) => h('p', {}, withCode(note))))];
}

/** The sign-in options, and a warning for each missing service. @param {PageContext} context @param {string} label @param {Installation} current @param {string} name */
async function signInFields({ signal, kit: { checkbox, choices, get, h, icon, path } }, label, current, name) {
  /** @type {[{items: {name: string, running: boolean}[]}, {groups: {name: string}[]}]} */
  const [modules, { groups }] = await Promise.all([get(path('modules'), signal), get(path('groups'), signal)]);
  const isOn = (/** @type {string} */ module) => modules.items.some((one) => one.name === module && one.running);
  /** @type {(module: string, effect: string) => Node | false} */
  const missing = (module, effect) => !isOn(module) && h('div', { class: 'note' }, icon('warn'),
    h('p', {}, `The service ${module} is off, so ${effect}. Turn it on under `, h('a', { href: '/services' }, 'Services'), '.'));
  const ingress = missing('ingress', 'the app gets no web address');
  if (!label) return [ingress];
  /** @type {{client_id: string, config: {groups: string[]}}[]} */
  const clients = name && isOn('oidc') ? (await get(path('oidc', 'clients'), signal)).clients : [];
  const admitted = clients.find((client) => client.client_id === `app.${name}`)?.config.groups;
  const isChecked = name ? current.settings.SIGN_IN === 'on' : Boolean(current.template) && !current.template?.includes('/') && isOn('oidc');
  const limits = h('div', { hidden: !isChecked }, choices('Only these groups (none means all users)', 'groups', groups.map((group) => group.name), admitted));
  const box = checkbox(label, 'sign_in', isChecked);
  box.addEventListener('change', () => { limits.hidden = !box.querySelector('input').checked; });
  return [box, limits, missing('oidc', 'users cannot sign in with Stead'), ingress];
}

/** Names a template's privileges, and asks for consent to exactly those. @param {PageContext} context @param {string[]} privileges */
function privilegeFields({ kit: { checkbox, h, icon } }, privileges) {
  const box = checkbox('Allow these privileges', 'privileges', false, JSON.stringify(privileges));
  box.querySelector('input').required = true;
  const text = h('div', {}, h('p', {}, 'This template needs privileges, which can give it control of a node:'), h('ul', {}, privileges.map((one) => h('li', {}, one))));
  return privileges.length > 0 && [h('div', { class: 'note' }, icon('warn'), text), box];
}

/** The origin of a repository's template. @param {PageContext} context @param {Template} template @param {string} [updateLink] */
function templateOrigin({ kit: { h } }, { repository, documentation, outdated }, updateLink) {
  const manual = /^https?:\/\//i.test(documentation ?? '') && h('a', { href: documentation, target: '_blank', rel: 'noopener noreferrer' }, 'Manual');
  const text = `From the repository ${repository}${outdated ? ', which marks it as outdated' : ''}. Stead has not tested it.`;
  return h('p', { class: 'row' }, h('span', { class: 'quiet' }, text), manual, updateLink && h('a', { href: updateLink }, "Use the repository's current template"));
}

/** @param {PageContext} context @param {string} name @returns {Promise<Template>} */
const loadTemplate = ({ signal, kit: { get, path } }, name) => get(path('app-templates', ...name.split('/')), signal);

/** The form for a template or a Compose file. @param {PageContext} context @param {Installation} current @param {string} [name] The app to update. */
async function installer(context, current, name = '') {
  const { root, signal, kit: { checkbox, chosen, field, get, h, path, put, textArea } } = context;
  /** @type {Workload[]} */
  const apps = await get(path('apps'), signal);
  // An edit keeps the app's own copy of a repository's template, unless the user asks for the current one.
  const kept = context.params.has('current') ? null : current.installed_template;
  const template = kept ?? (current.template ? await loadTemplate(context, current.template) : undefined);
  if (template?.problem) throw Object.assign(new Error(`${template.name} cannot be installed: ${template.problem}`), { next: 'choose another template' });
  if (!template && !current.compose) throw Object.assign(new Error('this app has no template and no pasted Compose file'), { next: 'update it with `stead app install`' });
  const keys = Object.keys(template?.settings ?? {}).filter((key) => key !== 'SIGN_IN');
  const chosenValues = new Map(Object.entries(current.settings));
  /** @param {boolean} required */
  const settingFields = (required) => template && keys.filter((key) => Boolean(template.settings[key].required) === required).map((key) => field(key, `set-${key}`,
    { value: chosenValues.get(key) ?? '', placeholder: template.settings[key].default, required, spellcheck: false }, template.settings[key].help));
  const settings = settingFields(false);
  const source = current.compose && [
    textArea('Compose file', 'text', current.compose.text, 14),
    h('details', { open: Boolean(current.compose.env) }, h('summary', {}, 'Variables'), textArea('Content of .env', 'env', current.compose.env)),
    field('Web port', 'web_port', { value: current.compose.web_port, spellcheck: false }, 'The container port of its web pages, such as 8080 or web:8080. Leave it empty if the file publishes exactly one port.'),
  ];
  const label = template && !template.repository ? template.sign_in && 'Sign in with Stead' : 'Require sign-in';
  const consent = h('div', {});
  const privileges = h('div', { class: 'stack spare' }, !kept && privilegeFields(context, template?.privileges ?? []));
  const fields = [
    !name && field('Name', 'name', { value: template?.default_app_name ?? template?.name ?? '', required: true, spellcheck: false }),
    source,
    field('Host name', 'host', { value: current.host ?? '', spellcheck: false }, name ? '' : "Leave it empty for the app's name below the cluster's name."),
    settingFields(true),
    await signInFields(context, label ?? '', current, name),
    settings && h('details', { open: Boolean(name) }, h('summary', {}, 'Settings'), h('div', { class: 'stack' }, settings)),
    privileges,
    consent,
  ];
  const form = procedureForm(context, fields, name ? 'Update' : 'Install', async (values, element, run) => {
    if (apps.some((app) => app.name === values.name)) throw Object.assign(new Error(`app ${values.name} already exists`), { next: 'choose another name, or edit it on its page' });
    const body = {
      template: template?.name,
      compose: template ? null : { text: values.text, env: values.env, web_port: values.web_port.trim() },
      host: values.host.trim(),
      settings: { ...Object.fromEntries(keys.map((key) => [key, values[`set-${key}`].trim()])), ...(label && { SIGN_IN: values.sign_in ? 'on' : 'off' }) },
      keep_template: Boolean(kept),
      privileges: JSON.parse(values.privileges ?? '[]'),
      groups: values.sign_in ? chosen(element, 'groups') : null,
      allow_unmounted: Boolean(values.unmount),
    };
    /** @param {Error} why */
    const offerConsent = (why) => {
      if (UNMOUNT_REFUSAL.test(why.message)) put(consent, checkbox('Continue without the data named below. It is not deleted.', 'unmount'));
      // A setting can add privileges.
      if (why.message.startsWith(PRIVILEGES_REFUSAL)) put(privileges, privilegeFields(context, why.message.slice(PRIVILEGES_REFUSAL.length).split('; ')));
      throw why;
    };
    return installed(context, await run(path('apps', name || values.name, 'installation'), body).catch(offerConsent));
  });
  // The consent covers only the changes that the node has compared.
  form.addEventListener('input', (/** @type {Event} */ event) => event.composedPath().includes(consent) || put(consent));
  put(root, h('h1', {}, name ? `Update ${name}` : `Install ${template?.name ?? 'a Compose file'}`), template && h('p', { class: 'quiet' }, template.summary),
    template?.repository && templateOrigin(context, template, kept ? `/apps?edit=${name}&current` : ''), form);
}

/** @param {PageContext} context @param {Repository[]} repositories @param {() => Promise<unknown>} reload */
function repositoriesCard({ kit: { ago, ask, attempt, button, card, confirmButton, field, form, h, path, post, remove, table } }, repositories, reload) {
  const add = button('Add a repository', () => form('Add a repository', [
    field('URL', 'url', { type: 'url', required: true, spellcheck: false }, "A file in the format of Coolify's service templates. Add only a repository that you trust."),
    field('Name', 'name', { required: true, spellcheck: false }, "The prefix of its templates' names."),
  ], 'Add', (/** @type {Values} */ { name, url }) => ask('PUT', path('app-repositories', name), /** @type {object} */ ({ body: { url } })).then(reload)));
  const rows = repositories.map(({ name, url, fetched, templates, refused }) => [name, url, `${templates - refused} of ${templates}`, ago(fetched), h('div', { class: 'row' },
    button('Update', () => attempt(() => post(path('app-repositories', name, 'update')).then(reload), `Updated ${name}`), name),
    confirmButton('Remove', name, 'Its templates leave the catalogue. Installed apps keep running.', () => remove(path('app-repositories', name)).then(reload)))]);
  const none = h('p', { class: 'quiet' }, 'A repository adds more apps to this catalogue.');
  return card('Repositories', add, rows.length ? table(['Name', 'URL', 'Usable templates', 'Fetched', 'Actions'], rows) : none);
}

/** @param {PageContext} context */
async function catalogue(context) {
  const { root, signal, kit: { button, field, get, h, icon, path, put } } = context;
  const tiles = h('div', { class: 'tiles catalogue' });
  const footer = h('div', { class: 'row' });
  const repositories = h('div', {});
  /** @type {Template[]} */
  let templates = [];
  let search = '';

  /** @type {(href: string | null, mark: unknown, title: string, text: string, warning?: string) => Node} */
  const tile = (href, mark, title, text, warning) => h(href ? 'a' : 'div', { class: 'tile app', href }, h('span', { class: 'initial', 'aria-hidden': 'true' }, mark),
    h('strong', {}, title), h('span', { class: 'quiet' }, text), warning && h('span', { class: 'bad' }, warning));
  /** @param {Template} template */
  const templateTile = ({ name, summary, problem, privileges = [] }) => {
    const mark = name[name.indexOf('/') + 1];
    if (problem) return tile(null, mark, name, summary, `Cannot be installed: ${problem}`);
    return tile(`/apps?install=${encodeURIComponent(name)}`, mark, name, summary, privileges.length ? 'Needs privileges' : '');
  };

  /** @param {number} limit */
  const show = (limit) => {
    const words = search.toLowerCase().split(/\s+/);
    const found = templates.filter(({ name, summary, category, tags = [] }) => {
      const text = [name, summary, category, ...tags].join(' ').toLowerCase();
      return words.every((word) => text.includes(word));
    });
    put(tiles, !search && tile('/apps?paste', icon('plus'), 'Paste a Compose file', 'Any app that runs in containers'), found.slice(0, limit).map(templateTile));
    put(footer, h('span', { class: 'quiet' }, found.length ? `Showing ${Math.min(limit, found.length)} of ${found.length}` : 'No app matches.'),
      found.length > limit && button('Show more', () => show(limit + TILES_PER_PAGE)));
  };
  const reload = async () => {
    const [list, sources] = await Promise.all([get(path('app-templates'), signal), get(path('app-repositories'), signal)]);
    templates = list;
    put(repositories, repositoriesCard(context, sources, reload));
    show(TILES_PER_PAGE);
  };
  /** @param {{target: HTMLInputElement}} event */
  const oninput = ({ target }) => {
    search = target.value;
    show(TILES_PER_PAGE);
  };

  await reload();
  put(root, h('h1', {}, 'Install an app'), field('Search the catalogue', 'app-search', { type: 'search', spellcheck: false, oninput }), tiles, footer, repositories);
}

/** Lists the images that have changed, and deploys them. @param {PageContext} context @param {string} url */
async function updateImages({ kit: { form, get, h, post, table } }, url) {
  /** @type {{service: string, image: string, outdated: boolean, error: string | null, newer_tags: string[], tags_error: string | null}[]} */
  const images = await get(`${url}/images`);
  const rows = images.map((one) => [
    one.service, one.image,
    one.error ? `Unknown: ${one.error}` : one.outdated ? 'A newer image exists' : 'Up to date',
    one.tags_error ? 'Unknown' : one.newer_tags.join(', '),
  ]);
  /** @type {{unmounted: {message: string}[], unchecked: string[]}} */
  const { unmounted, unchecked } = await post(`${url}/compare`, {});
  const warnings = [...unmounted.map((one) => one.message), ...unchecked].map((text) => h('p', { class: 'bad' }, `Warning: ${text}`));
  form('Update images', [table(['Service', 'Image', 'State', 'Newer versions'], rows), warnings], 'Update', () => post(`${url}/update?allow_unmounted=${warnings.length > 0}`), warnings.length > 0);
}

/** @param {PageContext} context @returns {Promise<string[]>} */
async function nodeNames({ kit: { get, path } }) {
  const { nodes } = await get(path('cluster'));
  return nodes.map((/** @type {{name: string}} */ { name }) => name);
}

/** @param {PageContext} context */
function machineForm(context) {
  const { root, go, kit: { bucketNames, checkbox, field, h, path, picker, put, textArea, words } } = context;
  const iso = checkbox('The image is an installer (ISO)', 'iso');
  /** @type {Record<string, [string, HTMLElement[]]>} */
  const sources = {
    url: ['Image from a URL', [field('Image URL', 'url', { type: 'url', required: true }, 'An uncompressed raw, qcow2 or ISO image.'), checkbox('Allow an address on a private network', 'allow_private'), iso]],
    object: ['Image in a bucket', [picker('Bucket', 'bucket', bucketNames()), field('Object key', 'key', { required: true }), iso]],
    snapshot: ['Clone of a snapshot', [field('Snapshot', 'from', { required: true, placeholder: 'NAME@SNAPSHOT' }, 'A snapshot of a volume or of another machine.')]],
    volume: ['Existing volume', [h('p', { class: 'quiet' }, 'The machine NAME uses the volume vm-NAME.')]],
  };
  const source = h('div', { class: 'stack' }, sources.url[1]);
  const select = h('select', { id: 'f-source', onchange: () => put(source, sources[select.value][1]) }, Object.entries(sources).map(([value, [text]]) => h('option', { value }, text)));
  const fields = [
    field('Name', 'name', { required: true, spellcheck: false }),
    h('div', { class: 'field' }, h('label', { htmlFor: 'f-source' }, 'Disk source'), select), source,
    h('div', { class: 'row filters' },
      field('CPUs', 'cpus', { type: 'number', min: 1, max: 128, value: 1, required: true }),
      field('Memory (MiB)', 'memory', { type: 'number', min: 32, value: 1024, required: true }),
      field('Disk size (GiB)', 'disk', { type: 'number', min: 1, max: 16384, placeholder: 'As the source' })),
    field('Published ports', 'publish', { spellcheck: false }, 'For example, 2222:22 forwards port 2222 of every node to port 22 of the guest.'),
    textArea('SSH public keys', 'ssh_keys', '', 2),
    h('details', {}, h('summary', {}, 'More options'), h('div', { class: 'stack' }, checkbox('Boot with UEFI', 'uefi'), textArea('Cloud-init user data', 'user_data'))),
  ];
  const form = procedureForm(context, fields, 'Create', async (values, _, run) => {
    const { name, url, bucket, key, from, ssh_keys: keys, user_data: userData } = values;
    await run(path('vms', name, 'provision'), {
      image: url ? { url, allow_private: Boolean(values.allow_private) } : bucket && { bucket, key },
      from, iso: Boolean(values.iso), uefi: Boolean(values.uefi), ssh_keys: keys, user_data: userData, publish: words(values.publish),
      cpus: Number(values.cpus), memory_bytes: Number(values.memory) * 2 ** 20, disk_bytes: values.disk ? Number(values.disk) * 2 ** 30 : null,
    });
    await go(`/vms?kind=vms&name=${name}`);
  });
  put(root, h('h1', {}, 'Create a virtual machine'), form);
}

/** @param {PageContext} context @param {string} url @param {string} name */
function deleteMachine({ go, kit: { checkbox, form, h, steps } }, url, name) {
  const fields = [h('p', {}, 'The guest gets a minute to shut down.'), checkbox('Also delete its disk and snapshots', 'disk')];
  form(`Delete ${name}?`, fields, 'Delete', (/** @type {Values} */ { disk }) => steps(`${url}/deprovision`, { disk: Boolean(disk) }).then(() => go('/vms')), true);
}

/** The links that open and change an app. @param {PageContext} context @param {string} name */
async function appTools(context, name) {
  const { signal, kit: { attempt, button, get, h, path } } = context;
  // A role may cover apps, but not their secrets.
  const optional = (/** @type {string} */ url) => get(url, signal).catch(() => ({}));
  const [{ template, compose }, { secrets = [] }] = await Promise.all([optional(path('apps', name, 'installation')), optional(path('secrets'))]);
  const { directory } = await optional(path('apps', name, 'source'));
  const secret = `app.${name}.admin-password`;
  const generated = secrets.map((/** @type {{name: string}} */ one) => one.name).filter((/** @type {string} */ one) => one.startsWith(`app.${name}.SERVICE_`));
  return [
    generatedButton(context, generated),
    secrets.some((/** @type {{name: string}} */ one) => one.name === secret) && passwordButton(context, secret),
    (template || compose) && h('a', { class: 'button small', href: `/apps?edit=${name}` }, 'Edit'),
    button('Update images', () => attempt(() => updateImages(context, path('apps', name)))),
    directory && h('span', { class: 'quiet' }, `Project: ${directory}`),
  ];
}

/** Names the revision, and the data that loses its mount, before it asks. @param {PageContext} context @param {string} url @param {string} name */
async function confirmRollback({ kit: { checkbox, form, get, h, post } }, url, name) {
  /** @type {{revision: number, summary: string, requires_sign_in: boolean, sign_in_problem: string | null, unmounted: {message: string}[], unchecked: string[]}} */
  const plan = await get(`${url}/rollback`);
  const mounts = [...plan.unmounted.map((one) => one.message), ...plan.unchecked];
  const warnings = plan.sign_in_problem ? [...mounts, plan.sign_in_problem] : mounts;
  const content = [
    h('p', {}, `Revision ${plan.revision} (${plan.summary}) replaces this one. Volumes keep their data.`),
    plan.requires_sign_in && h('p', {}, 'It requires a sign-in.'),
    warnings.map((text) => h('p', { class: 'bad' }, `Warning: ${text}`)),
    plan.sign_in_problem && checkbox('Continue without a working sign-in', 'ignore_sign_in'),
  ];
  /** @param {Values} values */
  const start = (values) => post(`${url}/rollback?to=${plan.revision}&allow_unmounted=${mounts.length > 0}&ignore_sign_in=${Boolean(values.ignore_sign_in)}`);
  form(`Roll back ${name}?`, content, 'Roll back', start, true);
}

/** @param {PageContext} context @param {string} kind @param {string} url @param {Workload} workload @param {string} page */
function actions(context, kind, url, workload, page) {
  const { go, kit: { attempt, button, confirmButton, field, form, post, remove } } = context;
  const fields = () => Object.entries(workload.replicas).map(([service, value]) => field(service, service, { type: 'number', min: 0, value, required: true }));
  /** @param {Record<string, string>} values */
  const scale = (values) => post(`${url}/scale`, Object.fromEntries(Object.entries(values).map(([service, count]) => [service, Number(count)])));
  return [
    kind === 'apps' && button('Scale', () => form(`Scale ${workload.name}`, fields(), 'Scale', scale)),
    kind === 'apps' && button('Move', () => form(`Move ${workload.name}`, [context.kit.picker('Node', 'to', nodeNames(context))], 'Move',
      (/** @type {Values} */ { to }) => post(`${url}/move`, { to }))),
    kind === 'apps' && button('Roll back', () => attempt(() => confirmRollback(context, url, workload.name)), workload.name),
    kind === 'vms' && button('Start', () => attempt(() => scale({ vm: '1' }))),
    kind === 'vms' && confirmButton('Shut down', workload.name, 'The guest gets a minute to shut down.', () => scale({ vm: '0' })),
    kind === 'vms' && button('Delete', () => deleteMachine(context, url, workload.name), workload.name),
    kind !== 'vms' && confirmButton('Remove', workload.name, 'It stops, and its logs are deleted. Its volumes stay.', () => remove(url).then(() => go(`/${page}`))),
  ];
}

/** @param {PageContext} context @param {string} page @param {string} kind @param {string} name */
async function details(context, page, kind, name) {
  const { ago, card, get, h, path, put, table } = context.kit;
  const [url, state, log] = [path(kind, name), h('div', { class: 'stack' }), screenFor(context, 'Log')];
  const links = h('div', { class: 'row' });
  const tools = kind === 'apps' && await appTools(context, name);
  let [cursor, shown] = ['', ''];
  const ingress = kind === 'apps' && await hasIngress(context);
  const notice = await repeat(context, [links, state], async () => {
    /** @type {Workload} */
    const workload = await get(url, context.signal);
    if (shown !== JSON.stringify(workload)) {
      shown = JSON.stringify(workload);
      const stateOf = (/** @type {string | null | undefined} */ own) => (kind === 'jobs' && own === 'starting' ? 'running' : own ?? 'unknown');
      const instances = workload.instances.map((one) => [one.name, one.exit === null ? stateOf(one.state) : `exited (${one.exit})`, String(one.restarts), one.node_name, one.message || one.reason]);
      const revisions = workload.revisions.map((one) => [`${one.number}${one.number === workload.revision ? ' (current)' : one.number === workload.rollback_to ? ' (rollback target)' : ''}`, ago(one.at), one.actor, one.summary]);
      const notes = [workload.message, workload.rollback].filter(Boolean).map((note) => h('p', { class: 'bad' }, note));
      const gang = workload.gang && h('p', {}, `Gang: ${workload.gang.attempt} of ${workload.gang.max_attempts} attempts used. Its tasks start and restart together.`);
      put(links, !workload.held && kind === 'apps' && (ingress ? workload.urls?.map((one) => openLink(context, one, `Open ${new URL(one).hostname}`)) : portLinks(context, workload.endpoints)), tools);
      put(state, workload.held && holdCard(context, name), card(`State: ${workload.phase}`, actions(context, kind, url, workload, page), gang, notes, table(['Instance', 'State', 'Restarts', 'Node', 'Why'], instances)),
        card('Revisions', null, table(['Revision', 'Submitted', 'By', 'Source'], revisions)));
    }
    /** @type {{cursor: string, truncated: boolean, lines: {instance: string, text: string}[]}} */
    const logs = await get(`${url}/logs${cursor && `?cursor=${cursor}`}`, context.signal);
    cursor = logs.cursor;
    if (logs.truncated) print(log, OMITTED_LINES);
    print(log, logs.lines.map((line) => `${page === 'apps' ? `${line.instance} | ` : ''}${line.text}\n`).join(''));
  });
  const screen = kind === 'vms' && (await context.kit.loadScreen()).screenCard(context, 'Graphical console', `${url}/sessions`, { command: ['screen'] });
  put(context.root, h('h1', {}, name), notice, links, state, screen && [screen, serialConsole(context, url)], card('Log', null, log));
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
  if (page === 'vms' && params.has('create')) return machineForm(context);
  const [template, edited] = [params.get('install'), params.get('edit')];
  if (page === 'apps' && edited) return installer(context, await get(path('apps', edited, 'installation'), signal), edited);
  if (page === 'apps' && template !== null) return template ? installer(context, { template, settings: {} }) : catalogue(context);
  if (page === 'apps' && params.has('paste')) return installer(context, { compose: { text: '', env: '', web_port: '' }, settings: {} });
  const cards = h('div', { class: 'stack' });
  let shown = '';
  const notice = await repeat(context, [cards], async () => {
    /** @type {Workload[][]} */
    const all = await Promise.all(lists.map(([kind]) => get(path(kind), signal)));
    if (shown === JSON.stringify(all)) return;
    shown = JSON.stringify(all);
    put(cards, lists.map(([kind, heading, command], index) => {
      const rows = all[index].map((one) => [
        h('a', { href: `/${page}?kind=${kind}&name=${one.name}` }, one.name), one.held ? `${one.phase}, held` : one.phase, one.endpoints.join(', '), one.rollback || one.message || one.revisions.find(({ number }) => number === one.revision)?.summary,
      ]).reverse();
      const none = empty('cluster', 'Nothing here yet', !ADD[kind] && h('p', {}, 'Start with ', h('code', {}, command), '.'));
      const add = ADD[kind] && h('a', { class: 'button primary small', href: ADD[kind][0] }, ADD[kind][1]);
      return card(heading, add, rows.length ? table(['Name', 'State', 'Endpoints', 'Details'], rows) : none);
    }));
  });
  put(root, h('h1', {}, title), page === 'ci' && await pipelines(context), notice, cards);
}
