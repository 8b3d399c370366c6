// Chromium, watched: what the console's pages say in error, and whom they ask.
// Promises: a console error, a page error, a request to another host and a request that is refused by the
// Content-Security-Policy are kept, and fail the test that looks.

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { chromium } from 'playwright-core';

export const PHONE = { width: 320, height: 640 };
export const DESK = { width: 1280, height: 860 };

export async function launch(more = []) {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
    args: ['--no-sandbox', '--disable-dev-shm-usage', '--force-color-profile=srgb', ...more],
  });
}

// For whoever works on the pages: ASSETS=operations/web/assets takes scripts and styles from there, so that
// nothing has to be built between two looks.
async function fromDisk(context) {
  const types = { js: 'text/javascript', css: 'text/css' };
  await context.route(/\/assets\/[0-9a-f]+\//, (route) => {
    const name = new URL(route.request().url()).pathname.split('/').slice(3).join('/');
    if (!existsSync(join(process.env.ASSETS, name))) return route.continue();
    return route.fulfill({ body: readFileSync(join(process.env.ASSETS, name)), contentType: types[name.split('.').pop()] });
  });
}

// A window of its own, with what went wrong in it. `expected` are patterns of messages that belong to a test.
export async function open(browser, origin, { theme = 'light', viewport = DESK, ignoreHTTPSErrors = false } = {}) {
  const context = await browser.newContext({ viewport, ignoreHTTPSErrors, colorScheme: theme, acceptDownloads: true, reducedMotion: 'reduce' });
  await context.grantPermissions(['clipboard-read', 'clipboard-write'], { origin });
  if (process.env.ASSETS) await fromDisk(context);
  context.setDefaultTimeout(60000);
  const page = await context.newPage();
  const wrong = [];
  page.on('console', (message) => {
    if (message.type() === 'error' || /Content Security Policy/.test(message.text())) wrong.push(`console: ${message.text()} (${message.location().url})`);
  });
  page.on('pageerror', (error) => wrong.push(`page: ${error.message}`));
  page.on('dialog', (dialog) => {
    // The page asks before it is left during an upload.
    if (dialog.type() === 'beforeunload') return dialog.accept();
    wrong.push(`a script of somebody else's ran: ${dialog.message()}`);
    return dialog.dismiss();
  });
  context.on('request', (request) => {
    const { origin: asked, protocol } = new URL(request.url());
    if (asked !== origin && !['blob:', 'data:'].includes(protocol)) wrong.push(`a request to ${request.url()}`);
  });
  return { context, page, wrong };
}

// Opens a page through the navigation: its group first, then its tab.
export async function navigate(page, title) {
  const tab = page.locator('#tabs a').filter({ hasText: new RegExp(`^${title}$`) });
  if (await tab.getAttribute('data-unused') !== null) await page.getByLabel('Show all pages').filter({ visible: true }).check();
  await page.locator(`#nav a[data-group="${await tab.getAttribute('data-group')}"]`).click();
  if (await tab.isVisible() && !await tab.getAttribute('aria-current')) await tab.click();
}

// Until `check` answers something true; its last answer is in the error.
export async function until(check, what, timeout = 10000) {
  const end = Date.now() + timeout;
  let last;
  while (Date.now() < end) {
    last = await check();
    if (last) return last;
    await new Promise((resolve) => { setTimeout(resolve, 50); });
  }
  throw new Error(`${what}: not within ${timeout} ms (${last})`);
}
