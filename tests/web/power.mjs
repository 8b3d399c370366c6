// Measured power on the overview: a node of its own, whose plug and UPS are played here, on loopback.

import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer as http } from 'node:http';
import { createServer as tcp } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { PHONE, open, until } from './browser.mjs';
import { holds } from './harness.mjs';
import { look } from './pages.mjs';

const { STEAD_BIN, WORK, SHOTS } = process.env;
// What the overview may transfer with nothing cached, in bytes.
const MOST_BYTES = 150 << 10;
// What moves by itself on a page is little below this sum (web.dev, Cumulative Layout Shift).
const MOST_SHIFT = 0.1;

export const listening = (server) => new Promise((resolve) => { server.listen(0, '127.0.0.1', () => resolve(`127.0.0.1:${server.address().port}`)); });

// A Shelly of the second generation.
export function plug(says) {
  return http((_, answer) => {
    const body = JSON.stringify({ sys: {}, 'switch:0': { id: 0, apower: says.watts, aenergy: { total: says.energy } } });
    answer.writeHead(200, { 'content-length': Buffer.byteLength(body), connection: 'close' }).end(body);
  });
}

// A server of NUT (RFC 9271) with one UPS.
function upsd(says) {
  const list = (what, lines) => `BEGIN LIST ${what}\n${lines.map((line) => `${line}\n`).join('')}END LIST ${what}\n`;
  return tcp((socket) => {
    socket.on('error', () => {});
    // The interface repeats the errors of its socket, such as a reset when the node stops.
    createInterface({ input: socket }).on('error', () => {}).on('line', (line) => {
      if (line === 'LIST UPS') socket.write(list('UPS', ['UPS rack "The rack"']));
      else if (line === 'LIST VAR rack') socket.write(list('VAR rack', Object.entries(says.ups).map(([name, value]) => `VAR rack ${name} "${value}"`)));
      else socket.end('OK Goodbye\n');
    });
  });
}

// Starts a node that asks both; answers its process, where the plug is, and the command line for it.
async function start(says, servers) {
  const [meter, ups] = await Promise.all([plug(says), upsd(says)].map((server) => {
    servers.push(server);
    return listening(server);
  }));
  const data = join(WORK, 'measured');
  mkdirSync(data, { recursive: true });
  writeFileSync(join(data, 'stead.toml'), `[power]\nevery_seconds = 1\nsources = ["shelly http://${meter}"]\nbreaker_watts = 2300\nups = "rack@${ups}"\n`);
  const node = spawn(STEAD_BIN, ['up', '--data', data, '--listen', '127.0.0.1:0', '--json'], { stdio: ['ignore', 'pipe', 'ignore'] });
  const { value } = await createInterface({ input: node.stdout })[Symbol.asyncIterator]().next();
  holds(value && JSON.parse(value).ready, `the node with meters is ready: ${value}`);
  const stead = (...args) => execFileSync(STEAD_BIN, args, { encoding: 'utf8', env: { ...process.env, STEAD_DATA: data } });
  return { node, meter, stead };
}

// Loads the overview anew, with nothing cached: how many bytes come, and how much moves by itself.
async function loaded(page) {
  const wire = await page.context().newCDPSession(page);
  await wire.send('Network.enable');
  await wire.send('Network.setCacheDisabled', { cacheDisabled: true });
  let bytes = 0;
  wire.on('Network.loadingFinished', ({ encodedDataLength }) => { bytes += encodedDataLength; });
  await page.reload();
  await page.locator('.disk-space .big').waitFor();
  await page.waitForLoadState('load');
  const shift = await page.evaluate(() => new Promise((resolve) => {
    let sum = 0;
    new PerformanceObserver((list) => { for (const { value } of list.getEntries()) sum += value; }).observe({ type: 'layout-shift', buffered: true });
    setTimeout(() => resolve(sum), 500);
  }));
  await wire.detach();
  return { bytes, shift };
}

export async function power({ browser, step }) {
  await step('the overview says what is drawn, by which meter, and how the UPS and the breaker are', async () => {
    const says = { watts: 1000, energy: 5000, ups: { 'ups.status': 'OL', 'battery.charge': 100, 'battery.runtime': 1800 } };
    const servers = [];
    let node;
    try {
      const started = await start(says, servers);
      node = started.node;
      started.stead('bucket', 'create', 'photos');
      const first = JSON.parse(started.stead('console', '--json')).url;
      const { context, page, wrong } = await open(browser, new URL(first).origin);
      await page.goto(first);
      const tile = (label) => page.locator('.power .tile', { has: page.getByText(label, { exact: true }) });
      const told = (label, text) => tile(label).getByText(text, { exact: true }).waitFor({ timeout: 60000 });
      await told('Power', '1,000 W');
      await told('Breaker', 'OK');
      await page.locator('[data-health=healthy]').waitFor();
      says.energy += 2.5;
      await told('Energy this month', '2.5 Wh');
      await told('UPS rack', 'On mains');
      await told('UPS rack', '100 % charged, 30 min runtime');
      await tile('Power').locator('.big [data-source]').hover();
      await page.getByRole('tooltip').getByText(`switch:0 of shelly ${started.meter} 1,000 W`).waitFor();
      await look(page, 'the overview with power');
      await page.screenshot({ path: join(SHOTS, 'power.png') });

      const { bytes, shift } = await loaded(page);
      holds(bytes > 0 && bytes <= MOST_BYTES, `${bytes} bytes are transferred`);
      holds(shift < MOST_SHIFT, `what is read moves: ${shift}`);

      // Without a reload.
      says.watts = 1900;
      says.ups['ups.status'] = 'OB';
      await told('Breaker', 'Above limit');
      await told('UPS rack', 'On battery');
      await page.getByText(/UPS rack.* is on battery/).waitFor({ timeout: 60000 });
      await page.locator('[data-health=degraded]').waitFor();
      await page.setViewportSize(PHONE);
      await until(() => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'it fits a phone');
      await look(page, 'the overview with power, on a phone');
      await page.screenshot({ path: join(SHOTS, 'power-phone.png'), fullPage: true });
      holds(!wrong.length, wrong.join('\n'));
      await context.close();
    } finally {
      node?.kill('SIGKILL');
      for (const server of servers) server.close();
    }
  });
}
