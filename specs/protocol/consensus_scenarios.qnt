// Step-by-step scenarios that the model in consensus.qnt must allow or forbid.

// Validator 3 is Byzantine and leads view 3; 0, 1 and 2 lead views 4, 1 and 2.
module scenarios {
  import consensus(N = 4, QUORUM = 3, FAULTY = Set(3), LOSERS = Set(), MAX_VIEW = 9, SIDES = 2).* from "./consensus"

  pure def on(view: int, parentView: int, parent: int): Proposal =
    { view: view, parentView: parentView, parent: parent }
  pure def certificateOf(kind: Kind, view: int, digest: int): Certificate = { view: view, kind: kind, digest: digest }
  pure val ALL = Set(0, 1, 2)

  run flush(v: int): bool = persist(v, outbox.get(v).length())

  // All honest validators nullify a view and learn the certificate.
  run skipped(view: int): bool =
    nullify(0, view).then(flush(0)).then(nullify(1, view)).then(flush(1)).then(nullify(2, view)).then(flush(2))
      .then(learn(0, certificateOf(Nullify, view, NOTHING), ALL))
      .then(learn(1, certificateOf(Nullify, view, NOTHING), ALL))
      .then(learn(2, certificateOf(Nullify, view, NOTHING), ALL))

  run seenNotarized(v: int, view: int, digest: int, signers: Set[int]): bool =
    learn(v, certificateOf(Notarize, view, digest), signers).then(finalize(v, view, digest)).then(flush(v))

  run happyPathTest =
    init.then(propose(1, 1, on(1, 0, GENESIS))).then(persist(1, 1))
      .then(notarize(0, 1)).then(persist(0, 1))
      .then(notarize(2, 1)).then(persist(2, 1))
      .then(seenNotarized(0, 1, 1, ALL)).then(seenNotarized(1, 1, 1, ALL)).then(seenNotarized(2, 1, 1, ALL))
      .then(learn(2, certificateOf(Finalize, 1, 1), ALL)).then(execute(2, 1))
      .expect(live.get(2).chain == List(1) and live.get(2).view == 2 and safe)

  // A2: the next height builds on genesis, because the view between them is nullified.
  run skippedViewTest =
    init.then(skipped(1)).then(propose(2, 1, on(2, 0, GENESIS))).then(persist(2, 2))
      .then(notarize(0, 1)).expect(live.get(0).view == 2 and safe)

  // A2: a view cannot be skipped without its nullify certificate.
  run unprovenSkipTest =
    init.then(propose(1, 1, on(1, 0, GENESIS))).then(persist(1, 1)).then(notarize(0, 1)).then(persist(0, 1))
      .then(learn(2, certificateOf(Notarize, 1, 1), Set(0, 1, 3))).expect(live.get(2).view == 2)
      .then(propose(2, 2, on(2, 0, GENESIS)).fail())

  // A1, I2: two conflicting proposals get votes, and only one is certified.
  run equivocatingLeaderTest =
    init.then(skipped(1)).then(skipped(2))
      .then(forge(1, on(3, 0, GENESIS))).then(forge(2, on(3, 0, GENESIS)))
      .then(notarize(0, 1)).then(flush(0))
      .then(notarize(1, 2)).then(flush(1))
      .then(notarize(2, 1)).then(flush(2))
      .then(seenNotarized(1, 3, 1, Set(0, 2, 3)))
      .expect(not(isCertifiable(certificateOf(Notarize, 3, 2))) and safe)

  run secondSideTest =
    init.then(skipped(1)).then(skipped(2))
      .then(forge(1, on(3, 0, GENESIS))).then(forge(2, on(3, 0, GENESIS)))
      .then(notarize(0, 1)).then(notarize(0, 2).fail())

  // A3, A4: a view is both notarized and nullified. Only validators that did not sign Z may finalize it.
  run bothCertificates =
    init.then(propose(1, 1, on(1, 0, GENESIS))).then(persist(1, 1))
      .then(notarize(0, 1)).then(nullify(0, 1)).then(persist(0, 2))
      .then(nullify(2, 1)).then(persist(2, 1))
      .then(learn(0, certificateOf(Nullify, 1, NOTHING), Set(0, 2, 3)))
      .then(learn(0, certificateOf(Notarize, 1, 1), Set(0, 1, 3)))
      .then(learn(1, certificateOf(Notarize, 1, 1), Set(0, 1, 3)))
  run coexistTest = bothCertificates.then(finalize(1, 1, 1)).expect(safe)
  run noFinalizeAfterNullifyTest = bothCertificates.then(finalize(0, 1, 1).fail())
  run noNotarizeAfterNullifyTest = init.then(propose(1, 1, on(1, 0, GENESIS))).then(persist(1, 1))
    .then(nullify(2, 1)).then(notarize(2, 1).fail())
  run noNullifyAfterFinalizeTest = bothCertificates.then(finalize(1, 1, 1)).then(nullify(1, 1).fail())

  // A8: an unpersisted vote was never seen; a persisted one still binds after a crash.
  run forgottenVoteTest =
    init.then(propose(1, 1, on(1, 0, GENESIS))).then(crash(1)).then(propose(1, 2, on(1, 0, GENESIS)))
      .then(persist(1, 1)).then(notarize(0, 2)).expect(safe)
  run durableVoteTest =
    init.then(propose(1, 1, on(1, 0, GENESIS))).then(persist(1, 1)).then(crash(1))
      .then(propose(1, 2, on(1, 0, GENESIS)).fail())
  run unsentVoteTest =
    init.then(propose(1, 1, on(1, 0, GENESIS))).then(notarize(0, 1).fail())

  // Y5 to Y7 (epochs.md): two validators know that view 1 is certified, and all three close. A lower tip must fail.
  run closed =
    init.then(propose(1, 1, on(1, 0, GENESIS))).then(persist(1, 1)).then(notarize(0, 1)).then(persist(0, 1))
      .then(learn(0, certificateOf(Notarize, 1, 1), Set(0, 1, 3))).then(learn(1, certificateOf(Notarize, 1, 1), Set(0, 1, 3)))
      .then(close(0)).then(flush(0)).then(close(1)).then(flush(1)).then(close(2)).then(flush(2))
  run closedSignsNothingTest = closed.then(finalize(0, 1, 1).fail())
  run lowerTipTest = closed.then(decide(GENESIS).fail())
  run oneTipTest = closed.then(decide(1)).then(decide(1).fail())
}

// Validator 1 loses its state after voting in view 1 (A10). The other three continue.
module lossScenarios {
  import consensus(N = 4, QUORUM = 3, FAULTY = Set(), LOSERS = Set(1), MAX_VIEW = 9, SIDES = 2).* from "./consensus"

  pure def certificateOf(kind: Kind, view: int, digest: int): Certificate = { view: view, kind: kind, digest: digest }
  pure val OTHERS = Set(0, 2, 3)

  run flush(v: int): bool = persist(v, outbox.get(v).length())

  run lostAfterVoting =
    init.then(propose(1, 1, { view: 1, parentView: 0, parent: GENESIS })).then(flush(1)).then(lose(1, { ...FRESH, lost: true }))

  run silentUntilRecoveredTest = lostAfterVoting.then(nullify(1, 1).fail())

  run asked = lostAfterVoting
    .then(reply(0, 1, 2)).then(reply(2, 1, 2)).then(reply(3, 1, 2))
    .then(hear(1, 0, 0)).then(hear(1, 2, 0)).then(hear(1, 3, 0))

  run viewGivenUp(view: int): bool =
    nullify(0, view).then(flush(0)).then(nullify(2, view)).then(flush(2)).then(nullify(3, view)).then(flush(3))
      .then(learn(0, certificateOf(Nullify, view, NOTHING), OTHERS))
      .then(learn(2, certificateOf(Nullify, view, NOTHING), OTHERS))
      .then(learn(3, certificateOf(Nullify, view, NOTHING), OTHERS))

  run final(v: int): bool =
    learn(v, certificateOf(Notarize, 2, 2), OTHERS).then(finalize(v, 2, 2)).then(flush(v))

  // W is 0, so it votes again after view 2. No height has to be finalized, so the log may be idle.
  run recovered = asked.then(viewGivenUp(1)).then(viewGivenUp(2))
    .then(learn(1, certificateOf(Nullify, 2, NOTHING), OTHERS)).then(recover(1))
  run recoveredTest = recovered.then(nullify(1, 3)).then(flush(1)).expect(loserSignsAgain and safe)

  run recoveredByHeightTest = asked.then(viewGivenUp(1))
    .then(propose(2, 2, { view: 2, parentView: 0, parent: GENESIS })).then(flush(2))
    .then(notarize(0, 2)).then(flush(0)).then(notarize(3, 2)).then(flush(3))
    .then(final(0)).then(final(2)).then(final(3))
    .then(learn(1, certificateOf(Finalize, 2, 2), OTHERS)).then(execute(1, 2)).then(recover(1)).then(nullify(1, 3))
    .then(flush(1)).expect(loserSignsAgain and safe)

  // It signs nothing up to the view of its recovery, not even an otherwise valid vote.
  run closedViewTest = asked.then(viewGivenUp(1))
    .then(propose(2, 2, { view: 2, parentView: 0, parent: GENESIS })).then(flush(2))
    .then(notarize(0, 2)).then(flush(0)).then(notarize(3, 2)).then(flush(3))
    .then(learn(1, certificateOf(Notarize, 2, 2), OTHERS)).then(recover(1)).then(finalize(1, 2, 2).fail())
  run closedAfterCrashTest = recovered.then(flush(1)).then(crash(1)).expect(live.get(1).closed == 2 and safe)

  run notRecoveredEarlyTest = asked.then(viewGivenUp(1))
    .then(learn(1, certificateOf(Nullify, 1, NOTHING), OTHERS)).then(recover(1).fail())
  run laterAnswerTest = asked.then(reply(0, 1, 2)).then(hear(1, 0, 0).fail())
  run oldAnswerTest = lostAfterVoting.then(reply(0, 1, 2)).then(crash(1)).then(hear(1, 0, 0).fail())
}

// The shortest fork with five validators and q = 2f + 1: a Byzantine leader gets each half to finalize another height.
module forkScenario {
  import consensus(N = 5, QUORUM = 3, FAULTY = Set(1), LOSERS = Set(), MAX_VIEW = 1, SIDES = 2).* from "./consensus"

  run half(one: int, other: int, digest: int): bool = {
    val signers = Set(1, one, other)
    notarize(one, digest).then(persist(one, 1)).then(notarize(other, digest)).then(persist(other, 1))
      .then(learn(one, { view: 1, kind: Notarize, digest: digest }, signers)).then(finalize(one, 1, digest))
      .then(persist(one, 2))
      .then(learn(other, { view: 1, kind: Notarize, digest: digest }, signers)).then(finalize(other, 1, digest))
      .then(persist(other, 2))
      .then(learn(one, { view: 1, kind: Finalize, digest: digest }, signers)).then(execute(one, digest))
  }

  run smallQuorumForksTest =
    init.then(forge(1, { view: 1, parentView: 0, parent: GENESIS })).then(forge(2, { view: 1, parentView: 0, parent: GENESIS }))
      .then(half(0, 2, 1)).then(half(3, 4, 2))
      .expect(not(quorumsShareAnHonestValidator) and not(finalizedChainsArePrefixes))
}
