// @ts-check
// Shows what a change makes unrecoverable. Module pages load it with `kit.loadLosses()`.

import { path, post, query } from './api.js';
import { notice } from './controls.js';
import { h } from './dom.js';
import { moment } from './format.js';

/** @typedef {{tenant: string, resource: string, detail: string, after: string | null}} Loss */

/** @param {Loss} loss */
function describe({ tenant, resource, detail, after }) {
  if (tenant === '*') return detail;
  const name = tenant === 'main' ? resource : `${tenant}:${resource}`;
  return after ? `${name}: ${detail}, after ${moment(after)}` : `${name}: ${detail}`;
}

/**
 * The list for a dialog, a warning if the node cannot tell, or null if nothing is lost.
 * @param {object[]} proposals
 * @param {{id?: number}} [params] Selects one entry of the trash.
 */
export async function lossList(proposals, params = {}) {
  try {
    /** @type {{losses: Loss[]}[]} */
    const answers = await Promise.all(proposals.map((proposal) => post(path('losses') + query(params), proposal)));
    const lines = new Set(answers.flatMap((answer) => answer.losses.map(describe)));
    if (lines.size === 0) return null;
    const items = [...lines].map((line) => h('li', {}, line));
    return h('div', {}, notice('warn', 'This makes the following unrecoverable:'), h('ul', {}, items));
  } catch (error) {
    return notice('warn', `Cannot tell what this makes unrecoverable: ${/** @type {Error} */ (error).message}`);
  }
}

/** One proposal for each section of the settings that changes. @param {{name: string, to: unknown}[]} changes */
export function settingsProposals(changes) {
  /** @type {Map<string, object>} */
  const sections = new Map();
  for (const { name, to } of changes) {
    const [section, ...key] = name.split('.');
    if (key.length > 0) sections.set(section, { ...sections.get(section), [key.join('.')]: to });
  }
  return [...sections].map(([name, values]) => ({ change: 'define', kind: 'settings', name, values }));
}
