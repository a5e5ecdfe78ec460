"""The real `pin`, `withdraw` and `publish` agree on withdrawn weights. `test_one_verdict` asks the other readers."""

import pytest

import glasslog
from support.published_models import LAB, count_entries, node_of, save_model
from support.running_testnet import wait_until_idle

pytestmark = pytest.mark.journey


def test_publish_refuses_the_weights_of_a_withdrawn_pin_until_they_are_pinned_again(
    shared_network, test_label, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    folder, source = save_model(tmp_path / "model", test_label), f"https://models.example/{test_label}"
    policy = shared_network.policy_path
    log = node_of(shared_network)

    def pin(*, again):
        (model,) = glasslog.pin(folder, source=source, fingerprint=False, again=again, node=log, policy=policy).models
        assert model.outcome == "pinned"
        wait_until_idle(shared_network)

    def publish():
        glasslog.publish(
            folder, name=f"{test_label}@1", license="MIT", run=False, fingerprint=False, node=log, policy=policy
        )
        wait_until_idle(shared_network)

    pin(again=False)
    glasslog.withdraw(source, reason="safety", node=log, policy=policy)
    wait_until_idle(shared_network)
    before = count_entries(shared_network)
    with pytest.raises(glasslog.OperatingError) as raised:
        publish()
    assert (raised.value.code, count_entries(shared_network)) == ("PUBLISH-05", before)

    pin(again=True)
    publish()
    assert glasslog.verify(folder, publisher=LAB, log=log, policy=policy, strict=True).warnings == ()
