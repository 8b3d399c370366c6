// An administrator sees each device with its holder. A device's own strings stay text.

import assert from 'node:assert/strict';
import { flow, given, inspect, navigate, signIn } from './flow.mjs';

await flow('devices', async (open) => {
  const page = await open(given.origin);
  await signIn(page, given.origin, 'boss', given.password);
  await navigate(page, 'Devices');
  await page.getByRole('row').filter({ hasText: given.stick }).getByText('app zigbee on one').waitFor();
  await page.getByText('<img src=x').waitFor();
  assert.equal(await page.locator('table img').count(), 0);
  await inspect(page, 'devices');
});
