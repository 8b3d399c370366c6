// The frame: which page is shown, the theme, who is signed in.

import { get, path, session, signOut } from './api.js';
import { h, icon, put } from './dom.js';
import { nodeLabel } from './format.js';
import { kit } from './kit.js';
import { attempt, failed, say, tooltips } from './ui.js';

const PAGES = {
  '/bucket': ['buckets', 'Bucket', 'bucket'],
  '/bucket-settings': ['buckets', 'Bucket settings', 'bucket-settings'],
  '/object': ['buckets', 'Object', 'object'],
};
// The server lists all pages. Those that the user may not use have no group.
const tabs = [...document.querySelectorAll('#tabs a')];
for (const link of tabs) PAGES[link.pathname] = [link.dataset.page, link.textContent];

const main = document.getElementById('main');
let leave = new AbortController();
// Whether the navigation also lists the pages of services that nobody has used yet.
let showsUnused = false;
export const who = session();

// On a phone there are more pages than the bar has room for. Not by scrollIntoView: from there Tab would go on, and the
// link that skips to the content would not be the first stop.
function centre(link) {
  const [own, bar] = [link, link.parentElement].map((one) => one.getBoundingClientRect());
  link.parentElement.scrollLeft += own.left + own.width / 2 - bar.left - bar.width / 2;
}

// Highlights a page and its group, and shows the group's other pages as tabs.
function markCurrent(page) {
  const group = tabs.find((link) => link.dataset.page === page)?.dataset.group;
  const isListed = (link) => showsUnused || !('unused' in link.dataset);
  for (const link of tabs) link.hidden = !group || link.dataset.group !== group || !(isListed(link) || link.dataset.page === page);
  for (const link of document.querySelectorAll('#nav a')) link.hidden = !isListed(link) && link.dataset.group !== group;
  document.getElementById('tabs').hidden = tabs.filter((link) => !link.hidden).length < 2;
  for (const link of [...document.querySelectorAll('#nav a'), ...tabs]) {
    if (link.dataset.page ? link.dataset.page === page : link.dataset.group === group) {
      link.setAttribute('aria-current', link.dataset.page ? 'page' : 'true');
      centre(link);
    } else link.removeAttribute('aria-current');
  }
}

async function show(moved) {
  leave.abort();
  leave = new AbortController();
  const { signal } = leave;
  const [section, title, file = section] = PAGES[location.pathname] ?? PAGES['/'];
  markCurrent(section);
  document.title = `${title} · Stead`;
  try {
    const page = await import(`./pages/${file}.js`);
    const me = await who;
    if (signal.aborted) return;
    if (!me.user) {
      location.assign('/signin');
      return;
    }
    const root = h('div', { class: 'stack' });
    const context = { root, signal, params: new URLSearchParams(location.search), go, me, kit, title: (text) => { document.title = `${text} · Stead`; } };
    put(main, root);
    await page.default(context);
    if (moved && !signal.aborted) {
      main.focus({ preventScroll: true });
      say(document.title.replace(' · Stead', ''));
    }
  } catch (why) {
    if (!signal.aborted && why.name !== 'AbortError') put(main, h('h1', {}, title), failed(why, () => show()));
  }
}

export function go(url, { replace = false } = {}) {
  history[replace ? 'replaceState' : 'pushState'](null, '', url);
  if (!replace) scrollTo(0, 0);
  return show(true);
}

document.addEventListener('click', (event) => {
  const link = event.target instanceof Element && event.target.closest('a[href]');
  if (!link || event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey) return;
  if (link.origin !== location.origin || link.hasAttribute('download') || link.target || !(link.pathname in PAGES) || link.hash) return;
  event.preventDefault();
  go(link.pathname + link.search);
});
addEventListener('popstate', () => show(true));

function theme(wanted) {
  if (wanted) document.documentElement.dataset.theme = wanted;
  else delete document.documentElement.dataset.theme;
  try {
    if (wanted) localStorage.setItem('theme', wanted);
    else localStorage.removeItem('theme');
  } catch { /* storage may be off; the page still changes */ }
}

function themeNow() {
  return document.documentElement.dataset.theme ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light');
}

function allPagesSwitch(me) {
  const onchange = (event) => {
    showsUnused = event.target.checked;
    for (const box of document.querySelectorAll('.all-pages input')) box.checked = showsUnused;
    markCurrent((PAGES[location.pathname] ?? PAGES['/'])[0]);
    localStorage.setItem('all-pages', showsUnused ? 'on' : '');
  };
  return !me.only_folders && tabs.some((link) => 'unused' in link.dataset)
    && h('label', { class: 'row tight all-pages' }, h('input', { type: 'checkbox', checked: showsUnused, onchange }), 'Show all pages');
}

function controls(me, labelled) {
  const switchTheme = () => {
    theme(themeNow() === 'dark' ? 'light' : 'dark');
    say(`${themeNow()} theme`);
  };
  return [
    h('button', { type: 'button', class: 'plain small', 'aria-label': 'Switch theme', title: 'Switch theme', onclick: switchTheme }, icon('sun'), labelled && 'Theme'),
    h('button', { type: 'button', class: 'plain small', 'aria-label': `Sign out ${me.user}`, title: 'Sign out', onclick: () => attempt(() => signOut(me)) }, icon('out'), labelled && 'Sign out'),
  ];
}

async function frame() {
  for (const link of document.querySelectorAll('#nav a')) link.prepend(icon(link.dataset.icon));
  tooltips();
  const me = await who;
  if (!me.user) return;
  const nodeName = h('div', { title: me.node }, location.hostname);
  put(document.getElementById('foot'), allPagesSwitch(me),
    h('div', {}, 'Signed in as ', h('strong', {}, me.user), me.in_main_tenant ? null : ` in ${me.tenant}`),
    nodeName,
    h('div', { class: 'row' }, controls(me, false)));
  // On a phone the side is a bar of pages; the rest stands below the page.
  const below = h('div', { class: 'row phone-foot' }, h('span', { class: 'quiet' }, `Signed in as ${me.user}`), controls(me, true), allPagesSwitch(me));
  document.getElementById('main').after(h('footer', { class: 'below' }, below));
  if (me.may_monitor) put(nodeName, `Node ${nodeLabel((await get(path('cluster'))).nodes.find((node) => node.this))}`);
}

try {
  showsUnused = Boolean(localStorage.getItem('all-pages'));
  const kept = localStorage.getItem('theme');
  if (kept === 'dark' || kept === 'light') document.documentElement.dataset.theme = kept;
} catch { /* as the system says, then */ }
show(false);
frame().catch(() => {});
