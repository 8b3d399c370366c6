// @ts-check
// Shares folders with users and groups, and files or folders by link.
import { get, path, post, remove } from './api.js';
import { button, checkbox, select } from './controls.js';
import { h, put } from './dom.js';
import { moment } from './format.js';
import { attempt, copy, dialog, field, table } from './ui.js';

/**
 * @typedef {{id: string, path: string, owner: string, active: boolean}} Shared
 * @typedef {Shared & {user: string | null, group: string | null, writable: boolean, received: boolean}} Share
 * @typedef {Shared & {url: string | null, has_password: boolean, uploads: boolean, expires: string}} Link
 */

const LIFETIMES = { 1: '1 day', 7: '7 days', 30: '30 days', 365: '1 year' };

/** @type {(signal?: AbortSignal) => Promise<{shares: Share[], links: Link[]}>} */
export const loadShares = (signal) => get(path('shares'), signal);

/** The paths, with their buckets, that others can open through a share or link. @param {AbortSignal} signal */
export async function sharedPaths(signal) {
  const { shares, links } = await loadShares(signal);
  return new Set([...shares.filter((share) => !share.received), ...links].map((item) => item.path));
}

/** @param {string} verb @param {string} subject @param {Shared} item @param {() => unknown} reload */
const endButton = (verb, subject, item, reload) => button(verb, () => attempt(() => remove(path('shares', item.id)).then(reload)), subject);

/**
 * A table of shared folders. With `me`, it names each folder and its owner.
 * @param {Share[]} shares
 * @param {() => unknown} reload
 * @param {import('./kit.js').Session} [me]
 */
export function shareTable(shares, reload, me) {
  return table([...me ? ['Folder', 'Owner'] : [], 'Shared with', 'Access', 'Actions'], shares.map((share) => {
    const recipient = share.user ?? (share.group ? `Group ${share.group}` : 'A deleted group');
    const access = share.writable ? 'Can edit' : 'Can view';
    const action = share.received ? share.user && endButton('Leave', share.path, share, reload) : endButton('Stop sharing', `with ${recipient}`, share, reload);
    return [...me ? [share.path, share.owner] : [], recipient, share.active ? access : 'Suspended', action];
  }));
}

/** @param {Link[]} links @param {() => unknown} reload @param {boolean} [withPath] */
export function linkTable(links, reload, withPath = false) {
  return table([...withPath ? ['File or folder', 'Owner'] : [], 'Expires', 'Password', 'Uploads', 'Actions'], links.map((link) => [
    ...withPath ? [link.path, link.owner] : [], link.active ? moment(link.expires) : 'Suspended', link.has_password ? 'Yes' : 'No', link.uploads ? 'Yes' : 'No',
    h('div', { class: 'row tight' }, link.url && button('Copy link', () => copy(link.url, 'Link')), endButton('Revoke', `the link to ${link.path}`, link, reload)),
  ]));
}

/**
 * A form inside the dialog, which stays open.
 * @param {unknown[]} fields
 * @param {string} label
 * @param {(values: Record<string, string>) => Promise<unknown>} work
 */
function inlineForm(fields, label, work) {
  const problem = h('p', { class: 'bad', role: 'alert' });
  const form = h('form', {
    onsubmit: (/** @type {Event} */ event) => {
      event.preventDefault();
      const values = /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(form)));
      work(values).catch((/** @type {Error} */ error) => put(problem, error.message));
    },
  }, fields, problem, h('div', {}, h('button', { type: 'submit', class: 'primary' }, label)));
  return form;
}

/** @param {string} target @param {{users: string[], groups: string[]}} recipients @param {() => Promise<unknown>} reload */
function recipientForm(target, { users, groups }, reload) {
  const options = [...users.map((name) => [`user/${name}`, name]), ...groups.map((name) => [`group/${name}`, `Group ${name}`])];
  if (!options.length) return h('p', { class: 'quiet' }, 'There are no other users yet.');
  return inlineForm([select('Person or group', 'recipient', options), checkbox('Allow changes', 'writable')], 'Share folder', async ({ recipient, writable }) => {
    const [kind, name] = recipient.split('/');
    await post(path('shares'), { path: target, [kind]: name, writable: Boolean(writable) });
    await reload();
  });
}

/**
 * Opens the dialog that shares a file or folder.
 * @param {string} bucket
 * @param {string} key A folder's key is empty or ends with a slash.
 * @param {() => unknown} [closed]
 */
export function shareDialog(bucket, key, closed) {
  const [target, body] = [`${bucket}/${key}`, h('div', { class: 'stack' })];
  const isFolder = target.endsWith('/');
  /** @param {unknown} [created] The new link. */
  async function reload(created) {
    const [all, recipients] = await Promise.all([loadShares(), isFolder && get(path('shares', 'recipients'))]);
    const [shares, links] = [all.shares.filter((share) => share.path === target), all.links.filter((link) => link.path === target)];
    const again = () => reload();
    put(body,
      recipients && [h('h3', {}, 'People'), shares.length > 0 && shareTable(shares, again), recipientForm(target, recipients, again)],
      h('h3', {}, 'Links'), h('p', { class: 'quiet' }, 'Anyone with a link can view and download, without an account.'),
      created && h('pre', { class: 'line', tabindex: '0', id: 'link' }, created), links.length > 0 && linkTable(links, again),
      inlineForm([
        select('Expires in', 'days', LIFETIMES, '7'),
        field('Password (optional)', 'password', { type: 'password', minLength: 10, autocomplete: 'new-password' }, 'At least 10 characters.'),
        isFolder && checkbox('Let visitors add files', 'uploads'),
      ], 'Create link', async ({ days, password, uploads }) => {
        const link = await post(path('shares', 'links'), { path: target, expires_s: Number(days) * 86400, password: password || null, uploads: Boolean(uploads) });
        await reload(link.url);
      }));
  }
  return attempt(async () => {
    await reload();
    dialog(`Share ${target.split('/').filter(Boolean).at(-1)}`, body).addEventListener('close', () => closed?.());
  });
}
