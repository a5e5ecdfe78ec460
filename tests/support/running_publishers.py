"""Act as a publisher on a running testnet: ``shared_network``, or ``run_testnet(folder, publishers=N)``."""

from pathlib import Path

from support.command_line import run_cli


class Machine:
    """A user with a configuration folder of its own, which runs commands in this process."""

    def __init__(self, home: Path):
        self.home, self.env = home, {"XDG_CONFIG_HOME": str(home), "GLASSLOG_CONTEXT": ""}

    def run(self, *arguments, status=0, **options):
        outcome = run_cli(*arguments, env=self.env | options.pop("env", {}), **options)
        assert outcome.returncode == status, outcome
        return outcome

    @classmethod
    def of(cls, home, testnet, number=0):
        """Return a machine whose current context is that of one of the testnet's publishers.

        On the shared network, use ``admitted`` instead, so that no other test has used the publisher.
        """
        machine, folder = cls(home), testnet.list_publishers()[number]
        machine.run("context", "add", folder.path.name, "--publisher", folder.path, "--policy", testnet.policy_path)
        return machine

    @classmethod
    def admitted(cls, home, testnet, label, *options, relay=0):
        """Return the machine of a new publisher, which a relaying node has admitted with these options."""
        machine, (url, sponsor) = cls(home), list(testnet.relays.items())[relay]
        new = machine.run("publisher", "new", label, "--sponsor", url, "--policy", testnet.policy_path, "--json").json
        machine.run("publisher", "admit", new["request"], "--node", sponsor.config_path, *options)
        return machine

    @property
    def folder(self):
        """The publisher's folder of the current context, for ``Client(publisher=...)``."""
        return Path(self.run("context", "show", "--json").json["publisher"]["value"])
