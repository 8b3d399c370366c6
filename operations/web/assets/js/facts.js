// Events as sentences, with links to what they are about, and the line itself with its proof.

import { get, path } from './api.js';
import { h, icon } from './dom.js';
import { clock, moment, through, zone } from './format.js';
import { describe } from './sentences.js';
import { cidText, dialog, failed, waiting } from './ui.js';
import { put } from './dom.js';

export const bucketUrl = (bucket, prefix = '', at = '') => `/bucket?${new URLSearchParams({ b: bucket, ...(prefix && { p: prefix }), ...(at && { at }) })}`;
export const objectUrl = (bucket, key, at = '') => `/object?${new URLSearchParams({ b: bucket, k: key, ...(at && { at }) })}`;

function what(event) {
  return describe(event, (placeholder, text) => {
    if (placeholder === 'object') return h('a', { href: objectUrl(event.body.bucket, event.body.key) }, text);
    return placeholder === 'bucket' && event.kind !== 'bucket.deleted' ? h('a', { href: bucketUrl(text) }, text) : text;
  });
}

// Who did what, through what.
export function sentence(event) {
  const via = (event.body?.body ?? event.body)?.via?.protocol;
  return [h('strong', {}, event.actor), ' ', what(event), via ? h('span', { class: 'quiet' }, ` via ${through(via)}`) : null];
}

// An item of a feed, which opens as the line it is.
export function feedItem({ position, cid, line }, fresh = false) {
  return h('li', { class: fresh ? 'fresh' : '' },
    h('time', { dateTime: line.at, title: moment(line.at) }, `${clock(line.at)} ${zone(line.at)}`),
    h('div', {}, sentence(line)),
      h('button', { class: 'plain small quiet', type: 'button', 'aria-label': `#${position}: view event and proof`, onclick: () => proof(position, { cid, line }) }, `#${position}`));
}

function proven(answer) {
  const fine = answer.prev_ok !== false && answer.proof?.next_ok !== false;
  const rows = [
    ['Position', String(answer.position)],
    ['CID', cidText(answer.cid, 'Event CID')],
    ['Previous', answer.proof?.previous ? cidText(answer.proof.previous, 'Previous event CID') : 'none (first event)'],
    ['SHA-256', answer.proof?.sha256 ? h('span', { class: 'cid' }, answer.proof.sha256) : null],
    ['File', answer.proof?.place ? `${answer.proof.place.file}, line ${answer.proof.place.line}` : null],
    ['Log head', answer.proof?.head?.cid ? h('span', {}, `position ${answer.proof.head.position} `, h('span', { class: 'cid' }, answer.proof.head.cid)) : null],
  ];
  return [
    h('p', { class: 'row tight' }, h('span', { class: fine ? 'badge on' : 'badge bad' }, icon(fine ? 'good' : 'bad'), fine ? 'Hash chain verified' : 'Hash chain broken'),
      h('span', { class: 'quiet' }, 'Each event contains the hash of the previous event.')),
    h('dl', { class: 'facts' }, rows.filter(([, value]) => value).map(([name, value]) => [h('dt', {}, name), h('dd', {}, value)])),
    answer.proof?.check ? [h('p', { class: 'quiet' }, 'To verify, run this command and compare its output with the SHA-256 above:'), h('pre', { class: 'line', tabindex: '0' }, answer.proof.check)] : null,
    h('p', { class: 'quiet' }, 'Raw event:'),
    h('pre', { class: 'line', tabindex: '0' }, answer.text ?? JSON.stringify(answer.line)),
  ];
}

// The line at a position, its CID, and what proves its place.
export async function proof(position, known) {
  const body = h('div', { class: 'stack' }, known ? h('p', {}, sentence(known.line)) : null, waiting(3));
  dialog(`Log event ${position}`, body, [], true);
  try {
    const answer = await get(path('log', String(position)));
    put(body, h('p', {}, sentence(answer.line), h('br'), h('span', { class: 'quiet' }, moment(answer.line.at))), proven(answer));
  } catch (why) {
    put(body, failed(why), known ? [h('dl', { class: 'facts' }, h('dt', {}, 'CID'), h('dd', {}, cidText(known.cid))), h('pre', { class: 'line', tabindex: '0' }, JSON.stringify(known.line, null, 1))] : null);
  }
}
