// @ts-check
// Describes events with the node's templates. core/module/src/sentences.rs defines their format.

import { get, path } from './api.js';
import { bytes } from './format.js';

/** @type {{module: string, pattern: string, text: string}[]} */
const rules = await get(path('sentences')).catch(() => []);

/**
 * The words that follow an event's actor.
 * @param {{kind: string, body: any}} line
 * @param {(placeholder: string, text: string) => Node | string} [show] Wraps a field's text, for example in a link.
 */
export function describe(line, show = (_, text) => text) {
  const inner = line.body?.body ?? {};
  const [module, kind, data] = line.kind === 'ext' ? [line.body.owner, inner.type ?? '', inner.data ?? inner] : ['', line.kind, line.body];
  /** @param {string} name */
  const value = (name) => (name === 'subject' ? inner.subject : name.split('.').reduce((own, key) => own?.[key], data)) ?? null;
  /** @param {string} placeholder @returns {string} */
  const field = (placeholder) => {
    const [name, format] = placeholder.split(':');
    const own = value(name);
    if (name === 'object') return `${data.bucket}/${data.key}`;
    if (format === 'size') return bytes(own ?? 0);
    if (format === 'count') return String(own?.length ?? 0);
    if (typeof own !== 'string') return own === null ? '' : JSON.stringify(own);
    if (format === 'name') return own.slice(own.indexOf('/') + 1);
    return format === 'word' ? own.split(' ')[0] : own;
  };
  /** @param {string} condition */
  const holds = (condition) => {
    const [name, wanted] = condition.split('=');
    if (wanted === undefined) return !['', 'false', '[]'].includes(field(name));
    return wanted.endsWith('*') ? value(name) !== null && field(name).startsWith(wanted.slice(0, -1)) : field(name) === wanted;
  };
  const rule = rules.find((own) => {
    const [wanted, ...conditions] = own.pattern.split('?');
    return (own.module === module || (own.module === '*' && module)) && [kind, '*'].includes(wanted) && conditions.every(holds);
  });
  if (!rule) return [`recorded the event ${module} ${kind} ${field('subject')}`];
  return rule.text.split(/[{}]/).map((part, index) => (index % 2 ? show(part, field(part)) : part));
}
