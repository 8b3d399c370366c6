// @ts-check
// The set-up page. Each card sends its steps to /api/v1/setup, as `stead setup` does.

/** @typedef {import('../web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{name: string, title: string, description: string, enabled: boolean, problem: string | null}} Service */
/**
 * @typedef {object} Status
 * @property {string[]} administrators
 * @property {string | null} name
 * @property {'auto' | 'acme' | 'off'} tls
 * @property {boolean} complete
 * @property {boolean} loopback_only
 * @property {boolean} listen_fixed
 * @property {boolean} restart_required
 * @property {boolean} can_restart
 * @property {Service[]} services
 * @property {{name: string, location: string}[]} backups
 * @property {{name: string, location: string}[]} alerts
 * @property {string[]} other_nodes
 * @property {string[]} console_urls
 * @property {string[]} [warnings]
 * @property {string | null} [invitation]
 */
/** @typedef {Record<string, string>} Values */
/** @typedef {{kit: PageContext['kit'], signal: AbortSignal, root: HTMLElement, status: Status, show: (status: Status) => void}} Page */

const RESTART_POLL_MS = 500;
const RESTART_POLLS = 600;

/** @param {PageContext} context */
export default async function render({ root, signal, kit }) {
  const { get, h, path, put } = kit;
  /** @param {Status} status */
  const show = (status) => {
    const page = { kit, signal, root, status, show };
    // The first steps can restart the node, which would discard the entries of the others.
    const later = status.complete && !status.restart_required;
    put(root, h('h1', {}, 'Set-up'),
      h('p', { class: 'quiet' }, 'You can return to this page at any time. Backup and alerts are optional, but recommended.'),
      h('div', { class: 'stack setup' }, basics(page), later
        ? [status.tls !== 'off' && trust(page), services(page), backup(page), alerts(page), h('p', {}, h('a', { class: 'button', href: '/', target: '_self' }, 'Finish'))]
        : h('p', { class: 'quiet' }, 'Next: services, backup and alerts.')));
  };
  show(await get(path('setup'), signal));
}

/** @param {Page} page @param {string} title @param {boolean} done @param {...unknown} body */
function step({ kit: { card, h, icon } }, title, done, ...body) {
  return card(title, done && h('span', { class: 'badge on' }, icon('good'), 'Done'), h('div', { class: 'stack' }, body));
}

/**
 * A form that sends a request, and shows the node's objection below its fields.
 * @param {Page} page @param {unknown[]} fields @param {string} button
 * @param {(values: Values, form: HTMLFormElement) => object} request
 * @param {(result: Status) => unknown} [next]
 */
function stepForm({ kit: { failed, h, path, post, put, toast }, show }, fields, button, request, next = show) {
  const [problem, submit] = [h('div', { class: 'result' }), h('button', { class: 'primary', type: 'submit' }, button)];
  const form = h('form', { class: 'stack' }, fields, problem, h('div', { class: 'row' }, submit));
  form.addEventListener('submit', async (/** @type {Event} */ event) => {
    event.preventDefault();
    submit.disabled = true;
    put(problem);
    try {
      const result = await post(path('setup'), request(/** @type {Values} */ (Object.fromEntries(new FormData(form))), form));
      for (const warning of result.warnings) toast(warning, { bad: true });
      await next(result);
    } catch (why) {
      put(problem, failed(why));
    }
    submit.disabled = false;
  });
  return form;
}

/** @param {Page} page @param {string} label @param {string} name @param {Values} options @param {string} [value] */
function select({ kit: { h } }, label, name, options, value) {
  const items = Object.entries(options).map(([key, text]) => h('option', { value: key, selected: key === value }, text));
  return h('div', { class: 'field' }, h('label', { htmlFor: `f-${name}` }, label), h('select', { id: `f-${name}`, name }, items));
}

/**
 * A choice, followed by the fields of the chosen kind.
 * @param {Page} page @param {string} label @param {string} name
 * @param {Record<string, [string, ...unknown[]]>} kinds The title and fields of each.
 * @param {string} [value]
 */
function variants(page, label, name, kinds, value = Object.keys(kinds)[0]) {
  const { h, put } = page.kit;
  const choice = select(page, label, name, Object.fromEntries(Object.entries(kinds).map(([key, [title]]) => [key, title])), value);
  const fields = h('div', { class: 'stack' }, kinds[value].slice(1));
  choice.addEventListener('change', () => put(fields, kinds[choice.querySelector('select').value].slice(1)));
  return [choice, fields];
}

/** @param {Page} page */
function basics(page) {
  const { kit: { checkbox, field, h }, status } = page;
  const hint = (/** @type {string} */ text) => h('p', { class: 'quiet' }, text);
  const plain = { required: true, autocapitalize: 'none', spellcheck: false };
  const fields = [
    field('Administrator', 'administrator', { ...plain, value: status.administrators[0] ?? '' }, 'Your user name, in lowercase. You choose a password next.'),
    field('Cluster name', 'name', { ...plain, value: status.name ?? 'stead.local' }, 'Links, certificates and apps use this name. A name that ends in .local needs no change to your router, but some devices then cannot find apps. Passkeys stop working if you change it later.'),
    variants(page, 'Encryption (TLS)', 'tls', {
      auto: ['The cluster’s own certificates', hint('This works in any network. Browsers show a warning until you trust the cluster’s certificate authority.')],
      acme: ['Let’s Encrypt', hint('The name must be public, and port 80 must reach this node. This accepts the Let’s Encrypt terms of service.')],
      off: ['None', hint('Without encryption, nobody can sign in with a password from another machine.')],
    }, status.tls === 'off' && !status.complete ? 'auto' : status.tls),
    status.loopback_only && (status.listen_fixed
      ? hint('Only this machine can connect. To change that, start the node with --listen :7300.')
      : checkbox('Let other machines connect', 'all_networks', !status.complete)),
  ];
  const form = stepForm(page, fields, 'Save and continue',
    ({ administrator, name, tls, all_networks }) => ({ administrator: administrator.trim(), name: name.trim().toLowerCase(), tls, all_networks: Boolean(all_networks) }),
    (result) => (result.restart_required || result.invitation ? handOver({ ...page, status: result }) : page.show(result)));
  const title = 'Administrator, name and TLS';
  if (!status.complete || status.restart_required) return step(page, title, false, form);
  const facts = { Administrator: status.administrators.join(', '), Address: status.console_urls.join(' or '), TLS: status.tls === 'off' ? 'Off' : 'On' };
  return step(page, title, true,
    h('dl', { class: 'facts' }, Object.entries(facts).map(([name, value]) => [h('dt', {}, name), h('dd', {}, value)])),
    h('details', {}, h('summary', {}, 'Change'), form));
}

/**
 * The new process reports another start time, or refuses or redirects plain HTTP if it uses TLS.
 * @param {Page} page
 */
async function restart({ kit: { get, path, post }, signal }) {
  const { started } = await get(path('node', 'restart'), signal);
  await post(path('node', 'restart'));
  for (let poll = 0; poll < RESTART_POLLS && !signal.aborted; poll += 1) {
    await new Promise((resolve) => { setTimeout(resolve, RESTART_POLL_MS); });
    const response = await fetch(path('node', 'restart'), { cache: 'no-store', redirect: 'manual' }).catch(() => undefined);
    if (response?.type === 'opaqueredirect' || response?.status === 400 || response?.status === 401) return true;

    const node = response?.ok ? await response.json().catch(() => undefined) : undefined;
    if (node && node.started !== started) return true;
  }
  return false;
}

/**
 * Restarts the node if necessary, and links to the address at which the set-up continues.
 * @param {Page} page
 */
async function handOver(page) {
  const { kit: { card, failed, h, icon, put, say, waiting }, root, status } = page;
  const show = (/** @type {string} */ title, /** @type {unknown[]} */ ...body) => {
    put(root, h('h1', {}, 'Set-up'), h('div', { class: 'stack setup' }, card(title, null, h('div', { class: 'stack' }, body))));
    say(title);
  };
  const note = (/** @type {string} */ text) => h('div', { class: 'note' }, icon('warn'), h('p', {}, text));
  const notes = [];
  if (status.restart_required) {
    show('Restarting', h('p', {}, 'Stead is restarting to apply your choices. Apps keep running.'), waiting(2));
    // A page that was loaded over HTTPS cannot detect a node that no longer uses it.
    const restarted = status.tls === 'off' && location.protocol === 'https:'
      ? page.kit.post(page.kit.path('node', 'restart')).then(() => true) : restart(page);
    notes.push(await restarted.then((done) => !done && note('The node has not responded yet. Check its log if the links fail.'), failed));
    if (status.other_nodes.length) notes.push(note(`Run “stead restart” on each other node, one at a time: ${status.other_nodes.join(', ')}.`));
  }
  // The current host is known to reach the node, unlike a new name.
  const scheme = status.restart_required ? { off: 'http:', auto: 'https:', acme: 'https:' }[status.tls] : location.protocol;
  const [origin, target] = [`${scheme}//${location.host}`, status.invitation ?? '/signin?next=/setup'];
  const others = status.console_urls.filter((url) => url !== origin);
  const cannotSignIn = scheme === 'http:' && !isSecureContext;
  show(status.invitation ? 'Choose your password' : 'Sign in again', notes,
    status.restart_required && status.tls !== 'off' && h('p', {}, 'The connection is now encrypted. Your browser does not know the cluster’s certificate yet, so it shows a warning. Choose “Advanced” and proceed; the next page explains how to remove the warning.'),
    cannotSignIn && note('Without TLS, this link works only through localhost, on the node or through an SSH tunnel.'),
    h('p', {}, h('a', { class: 'button primary', href: origin + target }, 'Continue')),
    others.length > 0 && [h('p', { class: 'quiet' }, 'You can also continue at these addresses. A new name works only once your network resolves it.'),
      h('ul', {}, others.map((url) => h('li', {}, h('a', { href: url + target }, url))))]);
}

/** @param {Page} page @param {string} label @param {string} file @param {() => Promise<string>} read */
function downloadButton({ kit: { attempt, h, icon } }, label, file, read) {
  const onclick = () => attempt(async () => {
    const href = URL.createObjectURL(new Blob([await read()], { type: 'application/octet-stream' }));
    h('a', { href, download: file }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60000);
  });
  return h('button', { type: 'button', onclick }, icon('download'), label);
}

/** @param {Page} page */
function trust(page) {
  const { get, h, path } = page.kit;
  const instructions = {
    Windows: 'Open the file, choose Install Certificate, and place it in Trusted Root Certification Authorities.',
    macOS: 'Open the file. In Keychain Access, set the certificate to Always Trust.',
    'iPhone, iPad': 'Install the downloaded profile in Settings. Then enable it under General, About, Certificate Trust Settings.',
    Android: 'Search the settings for “CA certificate”, and install the file.',
    'Firefox, Linux': 'Import the file under Authorities in the browser’s certificate settings.',
  };
  return step(page, 'Trust the certificate', false,
    h('p', {}, 'Install the cluster’s certificate authority on each device to remove the browser’s warning. Unless an earlier release has created it, it can vouch only for the cluster’s names and for private networks.'),
    h('div', { class: 'row' }, downloadButton(page, 'Download certificate', 'stead-ca.crt', async () => {
      const { ca } = await get(path('tls'));
      if (!ca) throw new Error('this node does not have the certificate yet');
      return ca;
    })),
    h('details', {}, h('summary', {}, 'Installation'), h('ul', {}, Object.entries(instructions).map(([system, text]) => h('li', {}, h('strong', {}, `${system}: `), text)))));
}

/** @param {Page} page */
function services(page) {
  const { kit: { checkbox, chosen, h }, status } = page;
  const choices = status.services.map(({ name, title, description, enabled, problem }) => {
    const box = checkbox(title, 'services', enabled, name);
    box.querySelector('input').disabled = enabled;
    return h('div', { class: 'field' }, box, h('span', { class: 'quiet' }, description), problem && h('span', { class: 'warn' }, problem));
  });
  // The server writes the navigation, so only a reload shows the new pages. It would also discard the warnings.
  const next = (/** @type {Status} */ result) => (result.warnings?.length ? page.show(result) : location.reload());
  return step(page, 'Services', status.services.some(({ enabled }) => enabled),
    status.services.every(({ enabled }) => enabled) ? choices : stepForm(page, choices, 'Turn on services', (_, form) => ({ services: chosen(form, 'services') }), next),
    h('p', { class: 'quiet' }, 'To see all services or turn one off, open ', h('a', { href: '/services' }, 'Services'), '.'));
}

/** @param {Page} page */
function backup(page) {
  const { kit: { field, h, path, post }, status } = page;
  const more = h('p', { class: 'quiet' }, 'For restores and more options, open ', h('a', { href: '/backups' }, 'Backups'), '.');
  const target = status.backups.find(({ name }) => name === 'default') ?? status.backups[0];
  if (target) {
    const kit = async () => (await post(path('backup', 'remote', 'targets', target.name, 'kit'), { print: true })).kit;
    return step(page, 'Backup', true, h('p', {}, 'Backups go to ', h('code', {}, target.location), '.'),
      h('p', {}, h('strong', {}, 'No restore is possible without the recovery kit.'), ' It holds the backup’s key, so print it or keep it safe on another device.'),
      h('div', { class: 'row' }, downloadButton(page, 'Download recovery kit', 'stead-recovery-kit.txt', kit)), more);
  }
  const [required, secret] = [{ required: true }, { required: true, type: 'password' }];
  const kinds = variants(page, 'Back up to', 'type', {
    dir: ['A disk or directory', field('Directory', 'path', { ...required, placeholder: '/mnt/backup' }, 'An existing directory on the node, best on another disk.')],
    s3: ['An S3 bucket', field('Bucket URL', 'url', { ...required, placeholder: 'https://s3.example.org/bucket' }), field('Region', 'region', { ...required, value: 'us-east-1' }),
      field('Access key', 'key_id', required), field('Secret key', 'secret', secret)],
    webdav: ['A WebDAV server', field('WebDAV URL', 'url', required), field('User name', 'user', required), field('Password', 'password', secret)],
  });
  const every = select(page, 'How often', 'every', { 3600: 'Every hour', 86400: 'Every day', 604800: 'Every week' }, '86400');
  return step(page, 'Backup', false,
    stepForm(page, [kinds, every], 'Set up backup', ({ every: seconds, ...location }) => ({ backup: { location, every_secs: Number(seconds) } })), more);
}

/** @param {Page} page */
function alerts(page) {
  const { kit: { field, h, toast }, status } = page;
  const more = h('p', { class: 'quiet' }, 'For more receivers, open ', h('a', { href: '/alerts' }, 'Alerts'), '.');
  const url = (/** @type {string} */ label, /** @type {string} */ placeholder) => field(label, 'receiver', { required: true, placeholder });
  const kinds = variants(page, 'Send alerts by', 'channel', {
    ntfy: ['Push notification (ntfy)', url('Topic URL', 'https://ntfy.example.org/topic')],
    smtp: ['Email', url('Mail server', 'smtp://USER:PASSWORD@mail.example.org'), field('Email address', 'email', { required: true, type: 'email' })],
    webhook: ['Webhook', url('Webhook URL', 'https://example.org/hook')],
  });
  const form = stepForm(page, kinds, 'Save and send a test',
    ({ channel, receiver, email }) => ({ alerts: { type: channel, url: receiver.trim(), ...(email && { from: email, to: [email] }) } }),
    (result) => {
      if (!result.warnings?.length) toast('The test alert was delivered');
      page.show(result);
    });
  if (!status.alerts.length) return step(page, 'Alerts', false, h('p', {}, 'Get a message when a disk, a node or a backup fails.'), form, more);
  return step(page, 'Alerts', true, h('p', {}, 'Alerts go to ', h('code', {}, status.alerts.map(({ location }) => location).join(', ')), '.'),
    h('details', {}, h('summary', {}, 'Change receiver'), form), more);
}
