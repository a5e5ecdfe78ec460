"""Say what readers will conclude from a link, and which declared bases keep it undecided (fingerprint.md, F15)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.result_sentences import explain_weight, name_work
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.predicates.model import PinnedBase
from glasslog_artifacts.hub.hub_errors import Failure, HubError
from glasslog_artifacts.hub.hub_requests import asking_hub
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.fingerprint.closest_report import SHOWN
from glasslog_lab.detection.fingerprint.declared_lineage import DeclaredLineage
from glasslog_lab.detection.fingerprint.findings import MissingBase
from glasslog_lab.detection.fingerprint.model_matching import ModelMatch

_BASES_ASKED_MAX = 32  # for one link; each can cost the examiner a request and an entry
_NOT_FOUND = ("RepoNotFound", "RevisionNotFound")  # the Hub's own error codes, which a proxy's page does not have


class LinkConclusions:
    """The links among some matches, as readers will weigh them. This asks the Hub about the unexamined Hub bases.

    Attributes:
        missing: The bases that the Hub does not have.
    """

    def __init__(self, matches: Sequence[ModelMatch], lineage: DeclaredLineage) -> None:
        self.missing = list[MissingBase]()
        self._answers, self._is_hub_answering = dict[str, str | None](), True
        self._matches, self._links = matches, list[WeighedFinding]()
        for match in matches:
            if match.outcome == "linked":
                missing = list(self._find_missing(lineage.weigh_link(match.fingerprint, match.evidence)))
                self.missing += [each for each in missing if each not in self.missing]
                examined = [*match.evidence, *(each.base.digest for each in missing)]
                self._links.append(lineage.weigh_link(match.fingerprint, examined))

    def _find_missing(self, link: WeighedFinding) -> Iterator[MissingBase]:
        for base in _list_undecided(link)[:_BASES_ASKED_MAX]:
            if base.hub is None:
                continue
            if base.hub.purl not in self._answers and self._is_hub_answering:
                self._answers[base.hub.purl] = self._ask_hub(base.hub)
            if fact := self._answers.get(base.hub.purl):
                yield MissingBase(base, link.earlier, f"The declared base could not be obtained. {fact}.")

    def _ask_hub(self, base: PinnedBase) -> str | None:
        """Return the Hub's answer if it lacks a repository or commit; None if it has it, or if that is unknown."""
        try:
            with asking_hub(_locate(base), frozenset(Failure)) as hub:
                hub.repo_info(base.repository, revision=base.commit)
        except OperatingError as error:
            self._is_hub_answering = isinstance(error, HubError) and error.failure is not Failure.NO_ANSWER
            response = getattr(error.__cause__, "response", None)
            if response is not None and response.headers.get("X-Error-Code") in _NOT_FOUND:
                return error.fact
        return None

    def describe(self) -> Iterator[str]:
        """Yield the missing bases, what the first links will mean, and the steps that would decide what is open."""
        yield from dict.fromkeys(each.sentence for each in self.missing)
        links = [link for link in self._links if link.weight is not Weight.ITSELF]
        yield from dict.fromkeys(map(_describe_weight, links[:SHOWN]))
        if options := _list_options(base for match in self._matches for base in match.unmeasured_bases):
            yield f"Next: to exclude the common base by measurement, add {options}"
        if options := _list_options(base for link in links for base in _list_undecided(link)):
            yield f"Next: to test whether a declared base explains the link, add {options}"
        unreliable = [match.fingerprint for match in self._matches if match.unreliable]
        for model in unreliable[:SHOWN]:
            yield (
                f"Next: get the weights of “{model.name}” (content root {model.root.hex()[:16]}…), and run `glasslog "
                "model match` on them. If the log has no fingerprint of the present suspect, attest one first"
            )


def _list_undecided(link: WeighedFinding) -> Sequence[LoggedWork]:
    return link.unexamined if link.weight in (Weight.UNORDERED, Weight.COMMON_BASE) else ()


def _describe_weight(link: WeighedFinding) -> str:
    later, earlier = name_work(link.later), name_work(link.earlier)
    if link.weight is Weight.COUNTS:
        return f"If an independent examiner logs this result, its link with the earlier {earlier} flags {later}."
    return " ".join([f"The link between {later} and {earlier} flags neither model.", *explain_weight(link)])


def _locate(base: PinnedBase) -> str:
    return f"hf://{base.repository}@{base.commit}"


def _list_options(bases: Iterable[LoggedWork]) -> str:
    options = (
        f"--public {_locate(base.hub)}"
        if base.hub
        else f"--public WEIGHTS, with the weights of “{base.name}” (content root {base.digest.hex()[:16]}…)"
        for base in bases
    )
    return " and ".join(dict.fromkeys(options))
