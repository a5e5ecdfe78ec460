// Instances of the model in reconfiguration.qnt, and attacks that its rules must withstand.

module four {
  import reconfiguration(N = 4, FAULTY = Set(3), LOSERS = Set(4)).* from "./reconfiguration"
}

module fourWithLoss {
  import reconfiguration(N = 4, FAULTY = Set(), LOSERS = Set(0)).* from "./reconfiguration"
}

module seven {
  import reconfiguration(N = 7, FAULTY = Set(6), LOSERS = Set(0, 7)).* from "./reconfiguration"
}

// Members ignore a step that the rules forbid, so each attack runs to its end, where the invariants must still hold.
module attacks {
  import reconfiguration(N = 4, FAULTY = Set(), LOSERS = Set(0, 4)).* from "./reconfiguration"

  pure val TIP = List(10)
  pure val CHANGE = List(10, -1)
  pure def ballot(kind: Kind, view: int, log: Log): Ballot = { kind: kind, view: view, log: log }

  run certify(b: Ballot): bool = vote(HONEST, b).then(learn(HONEST, Set(b)))
  run commit(view: int, log: Log): bool = certify(ballot(Notarize, view, log)).then(certify(ballot(Finalize, view, log)))
  run proposed: bool = init.then(commit(1, TIP)).then(vote(HONEST, ballot(Notarize, 2, CHANGE)))
  // The finalize certificate exists, but nobody has seen it.
  run decidedUnseen: bool = proposed.then(learn(HONEST, certificates)).then(vote(HONEST, ballot(Finalize, 2, CHANGE)))
  // The reconfiguration is notarized, but its view is also nullified, and the log continues without it.
  run skipped: bool =
    proposed.then(certify(nullified(2))).then(learn(HONEST, certificates)).then(commit(3, TIP.append(30)))
  run crossesTwice(v: int): bool =
    decidedUnseen.then(crossInto(v, CHANGE)).then(lose(v)).then(recover(v, HONEST)).then(crossInto(v, CHANGE))

  run heightAfterReconfigurationTest = decidedUnseen.then(commit(3, CHANGE.append(30))).expect(safe)
  run competingReconfigurationTest = decidedUnseen.then(commit(3, TIP.append(-2))).expect(safe)
  run crossingOnNotarizationTest = skipped.then(crossInto(1, CHANGE)).expect(safe)
  run staleRepetitionTest = skipped.then(commit(4, CHANGE)).expect(safe)
  run racingClosingTest = decidedUnseen.then(close(HONEST)).then(approve(HONEST, ballot(Notarize, 2, CHANGE))).expect(safe)
  run restoredValidatorTest = crossesTwice(0).expect(safe)
  run restoredNewcomerTest = crossesTwice(4).expect(safe)
}
