// The cluster page while the link of eth0 is down. tests/cluster/core/test_links.py runs it.

import { flow, given, inspect, navigate, signIn } from './flow.mjs';

await flow('links', async (open) => {
  const page = await open(given.origin);
  await signIn(page, given.origin, 'boss', given.password);
  await navigate(page, 'Cluster');
  const rows = page.getByRole('region', { name: 'Links between nodes' }).getByRole('row');
  await rows.filter({ hasText: 'eth0 10.77.0.1:' }).filter({ hasText: 'down' }).first().waitFor();
  await rows.filter({ hasText: 'eth1 10.77.1.1:' }).filter({ hasText: 'Mbit/s' }).first().waitFor();
  await inspect(page, 'links');
});
