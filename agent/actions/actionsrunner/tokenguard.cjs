// Removes the job's token from the Authorization header of requests to any host but the job endpoint.
// This prevents accidents and is no barrier: an action can read the token.
"use strict";
const token = process.env.ACTIONS_RUNTIME_TOKEN;
const endpoint = process.env.ACTIONS_RUNTIME_URL ?? "";

function leaks(host, name, value) {
  if (!token || String(name).toLowerCase() !== "authorization" || endpoint.includes(`//${host}:`)) return false;
  const credential = String(value).trim().split(" ").pop();
  return credential.includes(token) || Buffer.from(credential, "base64").includes(token);
}

const { ClientRequest } = require("http");
const { setHeader } = ClientRequest.prototype;
ClientRequest.prototype.setHeader = function (name, value) {
  return leaks(this.host, name, value) ? this : setHeader.call(this, name, value);
};

// fetch, and every copy of undici that an action bundles, announce their requests here.
require("diagnostics_channel").subscribe?.("undici:request:create", ({ request }) => {
  const host = /\/\/([^:/]*)/.exec(request.origin)?.[1];
  const { headers } = request;
  if (typeof headers === "string") {
    request.headers = headers.replace(/([^:\r\n]+):(.*)\r\n/g, (line, name, value) => (leaks(host, name, value) ? "" : line));
    return;
  }
  for (let i = headers.length - 2; i >= 0; i -= 2) {
    if (leaks(host, headers[i], headers[i + 1])) headers.splice(i, 2);
  }
});
