// @ts-check
// The console page for backup targets and friends. With `?target=NAME`, it browses that target's backups and restores from them.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {import('../../operations/web/assets/js/schedule.js').Schedule & {test_every_secs: number | null}} Schedule */
/** @typedef {{name: string, location: string, node?: string, schedule: Schedule, running: boolean, problem: string | null, old_kit_snapshot?: number, jobs: Record<string, {succeeded: string | null} | undefined>}} Target */
/** @typedef {{name: string, state: string, node: string, used_bytes: number | null, offer: {quota_bytes: number}}} Friend */
/** @typedef {{snapshot: number, created: string | null, complete: boolean, error?: string}} Snapshot */
/** @typedef {{resource: string, size_bytes: number, exists: boolean}} Resource */
/** @typedef {Record<'missing' | 'changed' | 'unchanged' | 'restored' | 'skipped' | 'failed', number> & Record<'changed_keys' | 'failed_keys' | 'refusals', string[]>} FileReport */
/** @typedef {PageContext & {target: string, snapshot: string}} Browser */
/** @typedef {Record<string, string>} Values */

const DAY = 86400;
const GIB = 2 ** 30;
const POLL_MILLISECONDS = 3000;
const FRIEND_RETENTION_SECS = 30 * DAY;
/** The node restores these kinds only through its socket. */
const SOCKET_ONLY = /^(backup-target|store)\//;
/** @type {Schedule} */
const DEFAULT_SCHEDULE = { every_secs: DAY, test_every_secs: 30 * DAY, keep: 30, calendar: { keep_monthly: 12 } };

/** A progress bar, and a function that runs a long operation with it. @param {PageContext} context */
function progress({ kit: { bytes, h, put, steps } }) {
  const element = h('div', { class: 'variant', role: 'status' });
  const show = (/** @type {string} */ text) => put(element, h('progress', { 'aria-label': 'Progress' }), h('p', {}, text));
  /** @type {(text: string, url: string, body: object) => Promise<any>} */
  const run = async (text, url, body) => {
    show(`${text}…`);
    const result = await steps(url, body, (/** @type {{done: number}} */ { done }) => show(`${text}: ${bytes(done)}`)).finally(() => put(element));
    if (!result) throw new Error('The connection ended before the operation finished.');
    return result;
  };
  return { element, run };
}

/** The fields of each type of storage. Their names are those of the API. @param {PageContext} context @returns {Record<string, [string, () => unknown]>} */
function locations({ kit: { field } }) {
  /** @type {(label: string, name: string, props?: object, hint?: string) => Node} */
  const text = (label, name, props, hint) => field(label, `location.${name}`, { required: true, spellcheck: false, ...props }, hint);
  const secret = { type: 'password', autocomplete: 'new-password' };
  const ca = () => text('CA file', 'ca', { required: false }, 'Optional. A path on the nodes, for a server with a private certificate.');
  return {
    dir: ['Directory or mounted disk', () => text('Directory', 'path', { placeholder: '/mnt/backup' }, 'It must exist on at least one node, and the service must be allowed to write to it.')],
    s3: ['S3 bucket', () => [text('URL', 'url', { placeholder: 'https://s3.example.org/BUCKET' }), text('Region', 'region', { value: 'us-east-1' }),
      text('Access key', 'key_id'), text('Secret key', 'secret', secret), ca()]],
    webdav: ['WebDAV server', () => [text('URL', 'url', { placeholder: 'https://dav.example.org/backups' }), text('User', 'user', { required: false }),
      text('Password', 'password', { ...secret, required: false }), ca()]],
    ceph: ['Ceph pool', () => [text('Configuration file', 'conf', { value: '/etc/ceph/ceph.conf' }), text('Pool', 'pool'), text('User', 'user', { value: 'admin' }),
      text('Keyring file', 'keyring', { required: false }, 'Optional.')]],
  };
}

/** @param {Values} values */
function readLocation(values) {
  const fields = Object.entries(values).filter(([name, value]) => name.startsWith('location.') && (value || name === 'location.password'));
  return { type: values.type, ...Object.fromEntries(fields.map(([name, value]) => [name.split('.')[1], value])) };
}

/** @param {string} quota In GiB. */
const offer = (quota) => ({ quota_bytes: Math.round(Number(quota) * GIB), retention_secs: FRIEND_RETENTION_SECS });

/** Adds a target, or edits an existing one. @param {PageContext} context @param {Target} [target] */
async function editTarget(context, target) {
  const { ask, checkbox, field, form, h, path, post, textArea, variants } = context.kit;
  const { confirmSchedule, readSchedule, scheduleFields } = await context.kit.loadSchedule();
  const current = target?.schedule ?? DEFAULT_SCHEDULE;
  /** @type {ReturnType<typeof locations>} */
  const types = target
    ? { same: [`Keep ${target.location}`, () => field('New address', 'address', {}, 'Optional. A directory, URL or HOST:PORT that the backup has moved to.')], ...locations(context) }
    : { ...locations(context), friend: ['A friend’s cluster', () => [textArea('Invitation', 'invitation'),
      field('Space to offer in return, in GiB', 'quota', { type: 'number', min: 1 }, 'Optional.')]] };
  form(target ? `Edit ${target.name}` : 'Add a backup target', [
    !target && field('Name', 'name', { required: true, maxLength: 63, spellcheck: false }, 'Lowercase letters, digits and hyphens.'),
    variants('Storage', 'type', types), scheduleFields(current, true),
    field('Days between test restores', 'test_days', { type: 'number', min: 0, step: 'any', required: true, value: (current.test_every_secs ?? 0) / DAY }, '0 turns them off.'),
    target && h('details', {}, h('summary', {}, 'After restoring the whole cluster'), checkbox('Take over this backup; the original cluster is gone', 'resume')),
  ], target ? 'Save' : 'Add', async (/** @type {Values} */ values) => {
    const schedule = { ...readSchedule(values, current), test_every_secs: Math.round(Number(values.test_days) * DAY) || null };
    const name = target?.name ?? values.name;
    const save = async () => {
      if (values.type === 'friend') {
        await post(path('backup', 'remote', 'friends', name, 'accept'), { invitation: values.invitation.trim(), schedule, grant: values.quota ? { offer: offer(values.quota) } : null });
      } else {
        const body = { location: values.type === 'same' ? null : readLocation(values), address: values.address || null, resume: Boolean(values.resume), schedule };
        await ask(target ? 'PUT' : 'POST', path('backup', 'remote', 'targets', name), { body });
      }
      await listTargets(context);
      // A form's own dialog closes first.
      if (values.type !== 'same' || values.address) setTimeout(() => offerKit(context, name));
    };
    await (target ? confirmSchedule({ kind: 'backup-target', name, key: 'schedule' }, schedule, save) : save());
  });
}

/** @param {PageContext} context @param {string} name */
function offerKit(context, name) {
  const { form, h, notice, path, post, saveText } = context.kit;
  form(`Recovery kit of ${name}`, [
    h('p', {}, 'If this cluster is lost, the kit is the only way to read the backup. Print it, or keep it somewhere else.'),
    notice('warn', 'It holds the encryption key and the credentials. Anyone who has it can read all your data.'),
  ], 'Download kit', async () => {
    saveText(`stead-kit-${name}.txt`, (await post(path('backup', 'remote', 'targets', name, 'kit'), { print: true })).kit);
    await listTargets(context);
  });
}

/** @param {PageContext} context @param {Target[]} targets */
function replaceKits(context, targets) {
  const { form, h, notice, path, post } = context.kit;
  form('Replace the recovery kits', [
    h('p', {}, 'Every backup holds the kits of all targets, so all get a new kit: ', targets.map(({ name }) => name).join(', '), '.'),
    h('p', {}, 'The next backups upload everything again, and the old kits cannot read them. Existing backups stay until you revoke the old kits.'),
    notice('warn', 'If a kit has leaked, run “stead key rotate” first, because backups hold the root credential. Also change the storage credentials, which stay valid.'),
  ], 'Replace', async () => {
    await post(path('backup', 'replace-kit'), {});
    await listTargets(context);
    if (targets.length === 1) setTimeout(() => offerKit(context, targets[0].name));
  }, true);
}

/** @param {PageContext} context @param {string} name */
function revokeKit(context, name) {
  const { dialog, form, h, many, notice, path, textArea } = context.kit;
  const { element, run } = progress(context);
  form(`Revoke the old kit of ${name}`, [
    h('p', {}, 'Paste your saved copy of the new kit. If a test restore with it passes, all backups from before the replacement are permanently deleted.'),
    textArea('New recovery kit', 'kit'), element,
  ], 'Test and delete', async (/** @type {Values} */ { kit }) => {
    /** @type {{tested_snapshot: number, deleted_snapshots: number, retained_by_friend: boolean}} */
    const result = await run('Testing', path('backup', 'targets', name, 'revoke-kit'), { kit });
    await listTargets(context);
    setTimeout(() => dialog('Old kit revoked', [
      h('p', {}, `Backup ${result.tested_snapshot} can be restored with the new kit. Deleted ${many(result.deleted_snapshots, 'old backup')}.`),
      result.retained_by_friend && notice('info', 'Your friend retains deleted files for a time. The old kit reads them until then, unless the invitation is renewed.')]));
  }, true);
}

/** @param {PageContext} context @param {string} name @param {'backup' | 'test'} job */
async function runJob(context, name, job) {
  const { bytes, dialog, failed, h, notice, path, put } = context.kit;
  const { element, run } = progress(context);
  const result = h('div', { class: 'stack' }, h('p', { class: 'quiet' }, 'The job continues if you close this dialog.'));
  dialog(job === 'backup' ? `Back up to ${name}` : `Test restore from ${name}`, [element, result]);
  try {
    const { snapshot, error, warning, bytes: size } = await run(job === 'backup' ? 'Copying' : 'Reading', path('backup', 'targets', name, 'jobs', job), {});
    if (error) throw new Error(error);
    put(result, h('p', {}, job === 'backup' ? `Backup ${snapshot} is complete. It copied ${bytes(size)}.` : `Backup ${snapshot} can be restored.`), warning && notice('warn', warning));
  } catch (error) {
    put(result, failed(error));
  }
  if (!context.signal.aborted) await listTargets(context);
}

/** @param {PageContext} context @param {Target} target */
async function targetCard(context, target) {
  const { ago, attempt, badge, button, capital, card, confirmButton, h, notice, path, remove, rowActions } = context.kit;
  const { describeRetention, describeTiming } = await context.kit.loadSchedule();
  const { name, jobs, problem, schedule, old_kit_snapshot: oldSnapshot } = target;
  const last = (/** @type {string} */ job) => (jobs[job]?.succeeded ? ago(jobs[job].succeeded) : 'Never');
  const place = target.node ? `${target.location} on ${target.node}` : target.location;
  const facts = { Location: place, Schedule: describeTiming(schedule), Keeps: describeRetention(schedule), 'Last backup': last('backup'), 'Last test restore': last('test') };
  const state = problem ? badge('Needs attention', 'warn') : badge('OK', 'on');
  // The next step after the last semicolon is a command, which the buttons replace.
  return card(name, target.running ? badge('Running', 'on') : state, h('div', { class: 'stack' },
    problem && notice('warn', `${capital(problem.replace(/;[^;]*`stead backup [^;]*$/, ''))}.`),
    oldSnapshot ? notice('info', `The kit was replaced. Only the old kit reads the backups up to number ${oldSnapshot}.`) : null,
    h('dl', { class: 'facts' }, Object.entries(facts).map(([label, value]) => [h('dt', {}, label), h('dd', {}, value)])),
    context.me.may_manage_cluster && rowActions(
      button('Back up now', () => attempt(() => runJob(context, name, 'backup')), `to ${name}`),
      button('Browse and restore', () => context.go(browserUrl({ target: name })), `from ${name}`),
      button('Test', () => attempt(() => runJob(context, name, 'test')), name),
      button('Recovery kit', () => offerKit(context, name), `of ${name}`),
      oldSnapshot !== undefined && button('Revoke old kit', () => revokeKit(context, name), `of ${name}`),
      button('Edit', () => attempt(() => editTarget(context, target)), name),
      confirmButton('Remove', name, 'Its backups stay where they are, but only the recovery kit can read them afterwards.',
        () => remove(path('backup', 'targets', name)).then(() => listTargets(context))))));
}

/** @param {PageContext} context @param {Friend[]} friends */
function friendCard(context, friends) {
  const { button, bytes, card, confirmButton, field, form, h, notice, path, post, remove, showOnce, table } = context.kit;
  const mayManage = context.me.may_manage_cluster;
  const invite = () => form('Invite a friend', [
    field('Name', 'name', { required: true, maxLength: 63, spellcheck: false }), field('Space in GiB', 'quota', { type: 'number', min: 1, required: true, value: 100 }),
    field('Public address', 'address', { placeholder: 'HOST:PORT' }, 'Optional. A UDP port that your router forwards to this node’s mesh port.'),
  ], 'Invite', async (/** @type {Values} */ { name, quota, address }) => {
    const invited = await post(path('backup', 'remote', 'friends', name, 'invite'), { offer: offer(quota), addresses: address ? [address] : [] });
    await listTargets(context);
    showOnce(`Invitation for ${name}`, { Invitation: invited.invitation }, h('p', {}, 'Send it privately. It works once, within seven days.'),
      invited.loopback_only && notice('warn', 'Other machines cannot reach this node. Set mesh.listen or mesh.relay, restart it, and invite again.'));
  });
  const rows = friends.map(({ name, state, node, used_bytes: used, offer: { quota_bytes: quota } }) => [
    name, state, `${used === null ? 'Unknown' : bytes(used)} of ${bytes(quota)}`, node,
    mayManage && confirmButton('Remove', `friend ${name}`, `This permanently deletes the backups that ${name} stores here.`,
      () => remove(`${path('backup', 'remote', 'friends', name)}?force=true`).then(() => listTargets(context)))]);
  return card('Friends', mayManage && button('Invite a friend', invite),
    rows.length ? table(['Friend', 'State', 'Used', 'Node', 'Actions'], rows) : h('p', { class: 'quiet' }, 'No friend stores backups here.'));
}

let poll = 0;

/** @param {PageContext} context */
async function listTargets(context) {
  const { root, signal, me, kit: { attempt, card, empty, get, h, path, put } } = context;
  /** @type {[Target[], Friend[]]} */
  const [targets, friends] = await Promise.all([get(path('backup', 'targets'), signal), get(path('friends'), signal)]);
  const add = me.may_manage_cluster && h('button', { type: 'button', class: 'primary end', onclick: () => attempt(() => editTarget(context)) }, 'Add target');
  const replace = me.may_manage_cluster && targets.length > 0 && h('button', { type: 'button', onclick: () => replaceKits(context, targets) }, 'Replace kits');
  const none = card('Targets', null, empty('shield', 'No backup targets', h('p', {}, 'A target is a disk, a storage service or a friend’s cluster. It receives encrypted backups of the whole cluster.')));
  put(root, h('div', { class: 'row' }, h('h1', {}, 'Backups'), add, replace),
    targets.length ? await Promise.all(targets.map((target) => targetCard(context, target))) : none, friendCard(context, friends));
  clearTimeout(poll);
  if (targets.some((target) => target.running)) poll = setTimeout(() => listTargets(context).catch(() => {}), POLL_MILLISECONDS);
}

/** @param {Values} params */
const browserUrl = (params) => `/backups?${new URLSearchParams(params)}`;

/** @param {Browser} browser @param {Resource} item */
function restoreResource(browser, { resource, exists }) {
  const { dialog, field, form, h, notice, path } = browser.kit;
  const [, kind, name] = /^(.*?)\/(.*)$/.exec(resource) ?? [];
  const { element, run } = progress(browser);
  form(`Restore ${resource}`, [
    field('Restore as', 'name', { required: true, spellcheck: false, value: exists ? `${name}-restored` : name },
      exists ? `${resource} exists and is not changed, so the copy needs another name.` : ''),
    ['app', 'vm'].includes(kind) && notice('warn', 'It starts as soon as it is restored.'), element,
  ], 'Restore', async (/** @type {Values} */ values) => {
    /** @type {{restored: string[], notes: string[]}} */
    const { restored, notes } = await run('Restoring', path('backup', 'remote', 'restore', 'resource'),
      { source: { target: browser.target }, snapshot: Number(browser.snapshot), resource, as: values.name });
    await browse(browser);
    setTimeout(() => dialog('Restore finished', [h('p', {}, `Restored ${restored.join(', ')}.`), notes.map((note) => notice('info', note))]));
  });
}

/** Compares a file or folder with the present, and asks before it replaces anything. @param {Browser} browser @param {string} bucket @param {string} key */
async function restoreFiles(browser, bucket, key) {
  const { checkbox, count, dialog, form, h, many, notice, path, steps } = browser.kit;
  const [url, request] = [path('backup', 'targets', browser.target, 'snapshots', browser.snapshot, 'files'), { bucket, path: key }];
  const { element, run } = progress(browser);
  const list = (/** @type {string[]} */ keys) => h('ul', { class: 'listing', tabindex: '0' }, keys.map((one) => h('li', {}, one)));
  /** @type {FileReport} */
  const plan = await steps(url, { ...request, dry_run: true }, undefined, browser.signal);
  form(`Restore ${bucket}/${key}`, [
    h('p', {}, h('strong', {}, `${count(plan.missing)} missing, ${count(plan.changed)} changed, ${count(plan.unchanged)} unchanged.`),
      ' Missing and unreadable files return to their place. Files that were added since, and everything outside this path, stay as they are.'),
    plan.changed > 0 && [list(plan.changed_keys), checkbox(`Also replace the ${many(plan.changed, 'changed file')}`, 'replace')], element,
  ], 'Restore', async (/** @type {Values} */ { replace }) => {
    /** @type {FileReport} */
    const { restored, skipped, failed, failed_keys: damaged, refusals = [] } = await run('Restoring', url, { ...request, replace: Boolean(replace) });
    setTimeout(() => dialog(failed ? 'Restore incomplete' : 'Restore finished', [
      h('p', {}, `Restored ${many(restored, 'item')}.`, skipped > 0 && ` Kept the current version of ${many(skipped, 'changed file')}.`),
      refusals.length > 0 && [notice('bad', `${many(failed, 'file')} could not be restored. Resolve these conflicts, and restore again:`), list(refusals)],
      failed > 0 && !refusals.length && [notice('bad', `This backup has ${many(failed, 'damaged file')}. Try another backup for these:`), list(damaged)],
    ]));
  });
}

/** @param {Browser} browser */
async function resourceCard(browser) {
  const { target, snapshot, signal, kit: { badge, button, bytes, card, get, h, path, rowActions, table } } = browser;
  /** @type {Resource[]} */
  const resources = await get(path('backup', 'targets', target, 'snapshots', snapshot), signal);
  const rows = resources.sort((a, b) => b.size_bytes - a.size_bytes).map((item) => [
    [item.resource, ' ', !item.exists && badge('deleted since', 'warn')], item.size_bytes ? bytes(item.size_bytes) : '', rowActions(
      SOCKET_ONLY.test(item.resource) ? 'Add it again instead' : button('Restore', () => restoreResource(browser, item), item.resource),
      item.exists && item.resource.startsWith('bucket/')
        && button('Browse files', () => browser.go(browserUrl({ target, snapshot, bucket: item.resource.split('/')[1] })), `of ${item.resource}`))]);
  return card('Contents', null, rows.length ? table(['Resource', 'Size', 'Actions'], rows) : h('p', {}, 'This backup has no resources.'));
}

/** @param {Browser} browser @param {string} bucket */
async function folderCard(browser, bucket) {
  const { target, snapshot, params, signal, kit: { attempt, button, bytes, card, get, h, moment, path, query, table } } = browser;
  const prefix = params.get('prefix') ?? '';
  /** @type {{folders: string[], files: {key: string, size_bytes: number, modified: string}[], next: string | null}} */
  const page = await get(path('backup', 'targets', target, 'snapshots', snapshot, 'files') + query({ bucket, prefix, after: params.get('after') }), signal);
  const link = (/** @type {string} */ text, /** @type {Values} */ more) => h('a', { href: browserUrl({ target, snapshot, ...more }) }, text);
  const restore = (/** @type {string} */ key) => () => attempt(() => restoreFiles(browser, bucket, key));
  const parts = prefix.split('/').slice(0, -1);
  const crumbs = [link('Contents', {}), link(bucket, { bucket }), ...parts.map((part, index) => link(part || '/', { bucket, prefix: `${parts.slice(0, index + 1).join('/')}/` }))];
  const rows = [
    ...page.folders.map((key) => [link(key.slice(prefix.length), { bucket, prefix: key }), '', '', button('Restore', restore(key), key)]),
    ...page.files.map(({ key, size_bytes: size, modified }) => [key.slice(prefix.length), bytes(size), moment(modified), button('Restore', restore(key), key)]),
  ];
  return card('Files', button('Restore this folder', restore(prefix)),
    h('nav', { class: 'crumbs', 'aria-label': 'Folders' }, h('ol', {}, crumbs.map((crumb) => h('li', {}, crumb)))),
    rows.length ? table(['Name', 'Size', 'Modified', 'Actions'], rows) : h('p', {}, 'This folder is empty.'),
    page.next && link('Next page', { bucket, prefix, after: page.next }));
}

/** @param {PageContext} context */
async function browse(context) {
  const { root, params, signal, kit: { failed, get, h, moment, path, put, select, waiting } } = context;
  const [target, bucket] = [params.get('target') ?? '', params.get('bucket')];
  const heading = h('div', { class: 'row' }, h('h1', {}, `Backups in ${target}`), h('a', { class: 'end', href: '/backups' }, 'All targets'));
  put(root, heading, waiting());
  /** @type {Snapshot[]} */
  const snapshots = (await get(path('backup', 'targets', target, 'snapshots'), signal)).reverse();
  if (!snapshots.length) return put(root, heading, h('p', {}, 'This target has no backup yet.'));
  const snapshot = params.get('snapshot') ?? String(snapshots[0].snapshot);
  const choice = select('Backup', 'snapshot', snapshots.map(({ snapshot: number, created, complete }) =>
    [String(number), `${number}: ${created ? `${moment(created)}${complete ? '' : ' (incomplete)'}` : 'damaged'}`]), snapshot);
  choice.addEventListener('change', () => context.go(browserUrl({ ...Object.fromEntries(params), after: '', snapshot: choice.querySelector('select').value })));
  const [browser, body] = [{ ...context, target, snapshot }, h('div', {}, waiting())];
  put(root, heading, h('div', { class: 'row' }, choice), body);
  return put(body, await (bucket ? folderCard(browser, bucket) : resourceCard(browser)).catch(failed));
}

/** @param {PageContext} context */
export default function backups(context) {
  return context.params.has('target') ? browse(context) : listTargets(context);
}
