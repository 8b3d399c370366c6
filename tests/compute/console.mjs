// Usage: console.mjs SIGN_IN_LINK [SCREENSHOTS]. Uses the pages of apps, machines, functions and pipelines.
import { drive } from './browser.mjs';

const [link, screenshots] = process.argv.slice(2);

await drive(link, screenshots, async ({ page, open, press, see }) => {
  await open('Apps');
  await open('site');
  await see('web.1 | <b>markup</b>');
  await press('Scale');
  await page.getByLabel('web').fill('2');
  await press('Scale');
  await see('web.2 | <b>markup</b>', 'app');
  await open('Apps');
  await open('pair');
  await see('Gang: 1 of 4 attempts used', 'gang');

  await open('Virtual machines');
  await open('tiny');
  await press('Connect');
  await page.getByLabel('Console input').fill('typed in a browser');
  await page.keyboard.press('Enter');
  await page.getByRole('log', { name: 'Console output' }).getByText('typed in a browser').waitFor();

  await open('Virtual machines');
  await open('painter');
  await press('Show screen');
  const hasColor = (color) => page.waitForFunction((wanted) => {
    const pixel = document.querySelector('[aria-label=Screen] canvas')?.getContext('2d').getImageData(300, 200, 1, 1).data;
    return pixel?.slice(0, 3).map((value) => value > 128).join('') === wanted;
  }, color);
  await hasColor('001');
  await page.keyboard.press('4');
  await hasColor('100');
  await see('Connected.', 'screen');
  await press('Send Ctrl-Alt-Del');
  await hasColor('001');

  await open('Functions');
  await press('Call probe');
  await see('probe returned 200', 'functions');
  await page.keyboard.press('Escape');

  await open('Pipelines');
  // The run's container changes this machine's addresses, so Chromium may drop the page's first request.
  await page.route('**/api/v1/runs/site-1', (route) => route.abort(), { times: 1 });
  await press('Run site');
  await see('[greet] hello');
  await see('State: succeeded', 'run');
});
