// What follows from an inventory, as elements: verdicts, limits, figures, and what each failure does.

import { h, icon } from './dom.js';
import { count, decimal, many } from './format.js';
import { card, figure } from './ui.js';

const LIMITS = { within: ['good', 'badge on', 'within limit'], unknown: ['info', 'badge', 'limit unknown'], 'may-be-over': ['warn', 'badge warn', 'may exceed limit'], over: ['bad', 'badge bad', 'over limit'] };
const VERDICTS = { safe: ['good', 'badge on'], slower: ['good', 'badge on'], 'read-only': ['warn', 'badge warn'], down: ['bad', 'badge bad'], 'data lost': ['bad', 'badge bad'] };
const SHOWN = 8;
const whole = (n) => count(Math.round(n));

export function verdict(words) {
  const [sign, style] = VERDICTS[words] ?? ['info', 'badge'];
  return h('span', { class: style }, icon(sign), words);
}

function limit(words) {
  const [sign, style, text] = LIMITS[words] ?? LIMITS.unknown;
  return h('span', { class: style }, icon(sign), text);
}

// `9.3 to 42.5 W`; nothing known is a dash.
function range(value, unit, digits = decimal) {
  if (!value) return '–';
  const [low, high] = [digits(value.low), digits(value.high)];
  return `${low === high ? low : `${low} to ${high}`} ${unit}`.trim();
}

function table(heads, rows, label) {
  return h('div', { class: 'scroll', tabindex: '0', role: 'region', 'aria-label': label }, h('table', {},
    h('thead', {}, h('tr', {}, heads.map((text) => h('th', { scope: 'col' }, text)))),
    h('tbody', {}, rows.map((cells) => h('tr', {}, cells.map((cell) => h('td', {}, cell)))))));
}

function limits(budget) {
  const rows = [
    ...budget.circuits.map((it) => [`circuit ${it.name}`, `${range(it.continuous_w, '')} of ${range(it.limit_w, 'W')}`, limit(it.verdict)]),
    ...budget.upses.map((it) => [`UPS ${it.name}`, [range(it.load_w, 'W'), it.runtime_stress_minutes && `, runtime ${range(it.runtime_stress_minutes, 'min at full load', whole)}`], limit(it.verdict)]),
    ...budget.pdus.map((it) => [`power strip ${it.name}`, range(it.load_w, 'W'), limit(it.verdict)]),
    ...budget.poe.map((it) => [`PoE from ${it.name}`, range(it.poe_w, 'W'), limit(it.verdict)]),
  ];
  if (!rows.length) return h('p', { class: 'quiet' }, 'The inventory has no circuit, UPS or power strip.');
  return table(['Component', 'Load', 'Status'], rows, 'Limits');
}

export function tiles({ budget, failures }) {
  const { totals } = budget;
  const tile = (label, text, source) => h('div', { class: 'tile' }, h('dt', {}, label), h('dd', { class: 'big' }, figure(text, source)));
  const unpriced = totals.price_unknown.length ? ` ${many(totals.price_unknown.length, 'part')} of unknown price ${totals.price_unknown.length === 1 ? 'is' : 'are'} not included.` : '';
  const known = `${whole(totals.price_at_least)} ${budget.currency || 'USD'}`;
  const price = !totals.price_unknown.length ? known : totals.price_at_least > 0 ? `at least ${known}` : 'unknown';
  const goesOn = failures.counts.safe + failures.counts.slower;
  const all = Object.values(failures.counts).reduce((sum, one) => sum + one, 0);
  return h('dl', { class: 'tiles plan-tiles' },
    tile('Idle power', range(totals.idle_w, 'W', whole), 'Power draw at the outlet with all devices idle.'),
    tile('Full-load power', range(totals.stress_w, 'W', whole), 'Power draw at the outlet with all devices at full load.'),
    budget.usable.slice(0, 1).map((it) => tile('Usable capacity', it.raw_tb > 0 ? `${decimal(it.usable_tb)} TB` : 'unknown', `Upper bound for ${it.name} with ${it.redundancy}, from ${decimal(it.raw_tb)} TB of raw capacity.`)),
    tile('Price', price, `Sum of known prices.${unpriced}`),
    tile('Failures tolerated', `${count(goesOn)} of ${count(all)}`, 'Single failures that cause no outage.'));
}

function fails(single) {
  const same = (single.same ?? []).map(({ name }) => name);
  const why = single.chain.map(({ text }) => text).join(' → ');
  const later = single.beyond && [' Then: ', single.beyond.chain.map(({ text }) => text).join(' → '), ' ', verdict(single.beyond.verdict)];
  return h('li', {}, verdict(single.verdict), h('div', {}, why, later, same.length ? h('p', { class: 'quiet' }, `Also applies to: ${same.join(', ')}`) : null));
}

function losses(failures) {
  const items = failures.singles.map(fails);
  const rest = items.slice(SHOWN);
  return h('div', { class: 'stack' },
    h('p', { class: 'quiet' }, `Voters: ${failures.voters.join(', ') || 'none'}.`),
    failures.findings.map((text) => h('div', { class: 'note' }, icon('warn'), h('p', {}, text))),
    h('ul', { class: 'bars fails' }, items.slice(0, SHOWN)),
    rest.length ? h('details', {}, h('summary', {}, `${count(rest.length)} more`), h('ul', { class: 'bars fails' }, rest)) : null);
}

function helps(failures) {
  if (!failures.fixes.length) return h('p', { class: 'quiet' }, 'No known change reduces the risk.');
  return h('ol', { class: 'helps' }, failures.fixes.slice(0, SHOWN).map((fix) => h('li', {}, h('strong', {}, fix.title), ` Reduces risk by ${decimal(fix.removed_percent)} %.`, fix.note && h('p', { class: 'quiet' }, fix.note), fix.change.length ? h('pre', { tabindex: '0' }, fix.change.join('\n')) : null)));
}

// Everything that follows.
export function answers({ budget, failures, notes }) {
  const assumed = [...notes, ...budget.notes, ...failures.notes];
  return [
    h('div', { class: 'columns' }, card('Limits', null, limits(budget)), card('Recommendations', null, helps(failures))),
    card('Single failures', null, losses(failures)),
    h('details', { class: 'card' }, h('summary', {}, 'Assumptions and missing data'), h('ul', {}, assumed.map((text) => h('li', {}, text)))),
  ];
}

export function mistakes(all, jump) {
  return h('div', { class: 'note bad-note', role: 'alert' }, icon('warn'), h('div', { class: 'grow' },
    h('p', {}, h('strong', {}, `${many(all.length, 'error')} in the inventory`)),
    h('ul', { class: 'bars' }, all.map((one) => h('li', {}, h('div', {},
      one.line && h('button', { type: 'button', class: 'small', onclick: () => jump(one.line) }, `Line ${one.line}`), ` ${one.message}`), h('span', { class: 'quiet' }, one.next))))));
}
