// Uses a service through the generated TypeScript client, after drive.py has filled it. Arguments: as for drive.py.

import assert from "node:assert/strict";
import createClient from "openapi-fetch";
import type { components, paths, webhooks } from "./sardonyx.js";

const [baseUrl, key, stub] = process.argv.slice(2);
const client = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${key}` } });
client.use({
  onResponse({ request, schemaPath }) {
    if (request.method === "GET") console.log(schemaPath);
  },
});

async function ok<Data>(call: Promise<{ data?: Data; error?: unknown }>): Promise<NonNullable<Data>> {
  const { data, error } = await call;
  assert.ok(data, JSON.stringify(error));
  return data;
}

const subscription = { path: { subscription_id: "large/parcels" } };
const subscriptionPath = "/v1/subscriptions/{subscription_id}";
await ok(client.PUT(subscriptionPath, { params: subscription, body: { query: "/a", ignore_namespaces: true } }));
await ok(client.PATCH(subscriptionPath, { params: subscription, body: { query: "/parcel[@kg > 20]" } }));
await ok(client.PATCH(subscriptionPath, { params: subscription, body: { display_name: "Large" } }));
const edited = await ok(client.GET(subscriptionPath, { params: subscription }));
assert.deepEqual([edited.query, edited.display_name, edited.ignore_namespaces], ["/parcel[@kg > 20]", "Large", true]);

const parcel = "<parcel xmlns='urn:shop' kg='25'>Zoë</parcel>";
const published = await ok(
  client.POST("/v1/streams/{stream}/documents", {
    params: { path: { stream: "shop" } },
    body: parcel,
    bodySerializer: (xml) => xml,
    headers: { "Content-Type": "application/xml" },
  }),
);
assert.ok(!Array.isArray(published));
assert.deepEqual(published.subscriptions, ["large/parcels"]);
const stored = { path: { number: published.number } };
assert.equal(await ok(client.GET("/v1/documents/{number}", { params: stored, parseAs: "text" })), parcel);
const imported = await ok(client.POST("/v1/subscriptions", { body: [{ subscription_id: "row", query: "/row" }] }));
assert.equal(imported.registered, 1);

const feed = (await ok(client.GET("/v1/sources"))).find((each) => each.title === "Renamed");
assert.ok(feed);
const source = { path: { source_id: feed.id } };
await ok(client.PATCH("/v1/sources/{source_id}", { params: source, body: { every_seconds: 600 } }));
const slower = await ok(client.GET("/v1/sources/{source_id}", { params: source }));
assert.deepEqual([slower.title, slower.every_seconds, slower.notify_backlog], ["Renamed", 600, false]);

const tenant = { path: { tenant_id: "acme" } };
await ok(client.PUT("/v1/tenants/{tenant_id}", { params: tenant, body: { publish_streams: ["other"] } }));
assert.deepEqual((await ok(client.GET("/v1/tenants/{tenant_id}", { params: tenant }))).streams, ["shop"]);
const reader = await ok(client.POST("/v1/keys", { body: { name: "reader", scopes: ["read"], tenant: "acme" } }));
const own = await ok(client.GET("/v1/tenant", { headers: { Authorization: `Bearer ${reader.key}` } }));
assert.deepEqual(own.publish_streams, ["other"]);

const channel = await ok(client.GET("/v1/channels/{name}", { params: { path: { name: "mail" } } }));
assert.ok(channel.fields?.kind === "mail");
assert.equal(channel.fields.sender_name, "Shop");
const endpoint = { path: { endpoint_id: "hook" } };
const { url: masked } = await ok(client.GET("/v1/endpoints/{endpoint_id}", { params: endpoint }));
assert.equal(masked?.replace(/[0-9a-f]{8}$/, ""), `${stub}/***`);
assert.equal((await ok(client.GET("/v1/endpoints/{endpoint_id}/attempts", { params: endpoint })))[0].status, 200);
assert.equal((await ok(client.GET("/v1/documents/{number}/story", { params: stored }))).notifications.length, 1);
assert.equal((await client.GET("/v1/site")).error?.type, "urn:sardonyx:no_site");
const header = await client.GET("/v1/documents/{number}/header", { params: stored });
assert.equal(header.error?.type, "urn:sardonyx:unknown_document");
const query = subscription.path;
assert.equal((await ok(client.GET("/v1/notifications", { params: { query } })))[0].payload, parcel);
assert.equal((await ok(client.GET("/v1/matches", { params: { query } })))[0].subscription_name, "Large");
assert.match(await ok(client.GET("/v1/feed.atom", { params: { query }, parseAs: "text" })), /<entry>/);
for (const path of ["/v1/documents", "/v1/dead-letters", "/v1/subscriptions", "/v1/channels"] as const) {
  await ok(client.GET(path));
}
for (const path of ["/v1/endpoints", "/v1/keys", "/v1/tenants"] as const) {
  await ok(client.GET(path));
}
for (const path of ["/v1/deadlines", "/v1/notices/conditions", "/v1/notices/address"] as const) {
  await ok(client.GET(path));
}
for (const path of ["/v1/subscriptions.jsonl", "/v1/endpoints.jsonl", "/v1/sources.opml"] as const) {
  await ok(client.GET(path, { parseAs: "text" }));
}

type Received = webhooks["message"]["post"]["requestBody"]["content"]["application/json"];
const received = (await (await fetch(`${stub}/received`)).json()) as Received[];
const message: components["schemas"]["WebhookMessage"] = received[0];
assert.deepEqual([message.type, message.data[0].kind, message.data[0].total], ["notifications", "total", "20"]);
