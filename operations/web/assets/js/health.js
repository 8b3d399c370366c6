// @ts-check
// The overall health badge of the Overview and Health pages.

import { h, icon } from './dom.js';

const BADGES = { healthy: ['good', 'on', 'Healthy'], degraded: ['warn', 'warn', 'Degraded'], critical: ['bad', 'bad', 'Critical'] };

/**
 * @param {'healthy' | 'degraded' | 'critical'} health
 * @returns {HTMLElement}
 */
export function healthBadge(health) {
  const [sign, style, label] = BADGES[health];
  return h('span', { class: `badge ${style}`, data: { health } }, icon(sign), label);
}
