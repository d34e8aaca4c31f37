// Prints the events that npm's etcd3 gets. tests/system/compatibility/test_watchers.py has the arguments and the format.

const { Etcd3 } = require("etcd3");

const [host, port, prefix, revision] = process.argv.slice(2);
const client = new Etcd3({ hosts: `http://${host}:${port}` });
const watcher = client.watch().prefix(prefix).startRevision(revision).withPreviousKV().watcher();

function print(pair, previous) {
  console.log(`${pair.mod_revision} ${pair.key} ${pair.value.length} ${previous?.value.length ?? 0}`);
}

watcher.on("put", print);
watcher.on("delete", print);
watcher.on("disconnected", console.error);
