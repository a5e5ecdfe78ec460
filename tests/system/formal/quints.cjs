// Runs quint's command line again and again in one process: `node quints.cjs CLI`.
// A line of input is a list of arguments, and a line of output answers it: [exit status, all that quint said].
// A new process spends seconds on warming its parser and its compiled code before it begins with the model.

const readline = require("node:readline");

const script = require.resolve(process.argv[2]);
const answer = process.stdout.write.bind(process.stdout);

function run(words) {
  return new Promise((resolve) => {
    let said = "";
    process.stdout.write = process.stderr.write = (text) => {
      said += text;
      return true;
    };
    process.exit = (status) => resolve([status, said]);
    process.argv = [process.argv[0], script, ...words];
    delete require.cache[script];
    require(script);
  });
}

(async () => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    answer(`${JSON.stringify(await run(JSON.parse(line)))}\n`);
  }
})();
