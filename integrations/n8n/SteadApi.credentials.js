// @ts-check
// The credential type: servers and an access key.

class SteadApi {
  name = 'steadApi';
  displayName = 'Stead API';
  properties = [
    { displayName: 'Servers', name: 'server', type: 'string', default: '', required: true, placeholder: 'https://10.0.0.1:7301, https://10.0.0.2:7301', description: 'The API addresses of one or more nodes' },
    { displayName: 'Access Key', name: 'accessKey', type: 'string', default: '', required: true },
    { displayName: 'Secret Key', name: 'secretKey', type: 'string', typeOptions: { password: true }, default: '', required: true },
  ];
}

module.exports = { SteadApi };
