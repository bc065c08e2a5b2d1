# An image of `tikv serve-kv`, the KV Connect server for Deno.openKv(). In a checkout:
#
#   deno task pack --out .cache/image
#   docker build --file tools/Dockerfile --tag tikv-serve-kv .cache/image
FROM node:24-slim
COPY tikv-client-*.tgz /tmp/
# Install the newest tarball; the folder may contain older ones.
RUN npm install --global "$(ls -v /tmp/tikv-client-*.tgz | tail -n 1)"
USER node
EXPOSE 4512
# Sends KV Connect's metadata exchange request, with the server's own access token.
HEALTHCHECK --start-period=30s CMD ["node", "-e", "const headers = { authorization: 'Bearer ' + process.env.DENO_KV_ACCESS_TOKEN, 'content-type': 'application/json' }; fetch('http://127.0.0.1:4512', { method: 'POST', headers, body: JSON.stringify({ supportedVersions: [3] }) }).then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["tikv", "serve-kv", "--host=0.0.0.0"]
