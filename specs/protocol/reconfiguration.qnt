// An executable model of how an epoch ends under rules version 3 (online-reconfiguration.md, RC5 to RC8).
//
// Modelled: votes and certificates; competing reconfigurations; a closing that races them; state loss and recovery of
// validators and of a newcomer; crossing. Every leader may be Byzantine, so any proposal can appear in any view, and
// all possible votes and approvals of the faulty validators exist from the start.
//
// Not modelled: crashes between signing and persisting, which consensus.qnt covers; time, expiry and readiness, which
// only forbid some of the proposals that are allowed here; closing tokens; repairs; approvals for a validator that is
// switched off; voting within the next epoch; liveness.
// The simulator samples bounded behaviours, so this is not a proof.
//
// An action is offered to a group of members, and each member for which the rule allows it takes it. A group of one
// gives every interleaving, and larger groups let short samples reach the end of the epoch.
module reconfiguration {
  const N: int // validators are numbered from 0; member N is a newcomer, which votes only in the next epoch
  const FAULTY: Set[int]
  const LOSERS: Set[int] // members that may lose their state; with FAULTY, at most f validators

  // A log lists ordinary heights, as 10 * view + content, and reconfigurations, as negative numbers.
  type Log = List[int]
  type Kind = Notarize | Nullify | Finalize
  // What a vote or a certificate is for.
  type Ballot = { kind: Kind, view: int, log: Log }
  type Member = {
    votes: Set[Ballot], certificates: Set[Ballot], view: int, lost: bool, recovered: int, closed: bool, crossed: bool
  }

  pure val QUORUM = N - (N - 1) / 3
  pure val VOTERS = 0.to(N - 1).exclude(FAULTY)
  pure val HONEST = VOTERS.union(Set(N))
  pure val ONLINE = Set(-1, -2) // two reconfigurations whose terms a quorum has approved
  pure val BY_CLOSING = -3 // the reconfiguration for which the institutes close the epoch
  pure val START: Ballot = { kind: Finalize, view: 0, log: List() }
  pure val FRESH: Member =
    { votes: Set(), certificates: Set(START), view: 1, lost: false, recovered: 0, closed: false, crossed: false }

  var members: int -> Member
  var signed: int -> Set[Ballot] // every vote that a member ever sent, including those that it has forgotten
  var approved: int -> Set[Log] // by institute: the decision of a closing that its governance key approved (Y7)
  var epochs: Set[Log] // the logs with which members have begun the next epoch
  var freshStarts: int -> int // how often a member began the next epoch believing that it had signed nothing there

  pure def highest(views: Set[int]): int = views.fold(0, (a, b) => if (a > b) a else b)
  pure def last(log: Log): int = if (log.length() == 0) 0 else log[log.length() - 1]
  pure def parentOf(log: Log): Log = log.slice(0, log.length() - 1)
  pure def ends(log: Log): bool = last(log) < 0
  pure def tipView(log: Log): int = last(parentOf(log)) / 10
  pure def isPrefix(a: Log, b: Log): bool = a.length() <= b.length() and a == b.slice(0, a.length())
  pure def nullified(view: int): Ballot = { kind: Nullify, view: view, log: List() }
  pure def isQuorum(honest: Set[int]): bool = honest.size() + FAULTY.size() >= QUORUM

  val certificates: Set[Ballot] =
    VOTERS.map(v => signed.get(v)).flatten()
      .filter(b => isQuorum(VOTERS.filter(v => signed.get(v).contains(b)))).union(Set(START))
  val finalized: Set[Log] = certificates.filter(c => c.kind == Finalize).map(c => c.log)
  val decidedByClosing: Set[Log] =
    VOTERS.map(v => approved.get(v)).flatten().filter(log => isQuorum(VOTERS.filter(v => approved.get(v).contains(log))))
  // RC6: only a finalize certificate decides a reconfiguration.
  val decidedByConsensus: Set[Log] = certificates.filter(c => c.kind == Finalize and ends(c.log)).map(c => c.log)
  val decided: Set[Log] = decidedByConsensus.union(decidedByClosing)

  // --- the rules ---------------------------------------------------------------------------------------------------

  pure def isOpen(m: Member): bool = not(m.lost or m.closed or m.crossed)

  pure def hasSigned(m: Member, kind: Kind, view: int): bool = m.votes.exists(b => b.kind == kind and b.view == view)

  // A2: the member has a certificate for this log, and every view since then is nullified.
  pure def follows(m: Member, log: Log): bool =
    m.certificates.exists(c => and {
      c.kind != Nullify,
      c.log == log,
      (c.view + 1).to(m.view - 1).forall(skipped => m.certificates.contains(nullified(skipped))),
    })

  // RC5
  pure def isJustified(m: Member, log: Log): bool = {
    val isFirst = m.view > 1 and m.certificates.contains({ kind: Finalize, view: m.view - 1, log: parentOf(log) })
    val isRepeated = follows(m, log)
    and {
      not(ends(parentOf(log))),
      if (ends(log)) isFirst or isRepeated else last(log) / 10 == m.view and follows(m, parentOf(log)),
    }
  }

  // A1 to A5, A10
  pure def maySign(m: Member, b: Ballot): bool = and {
    isOpen(m),
    b.view > m.recovered,
    not(hasSigned(m, b.kind, b.view)),
    match b.kind {
      | Notarize => b.view == m.view and not(hasSigned(m, Nullify, b.view)) and isJustified(m, b.log)
      | Nullify => b.view == m.view and not(hasSigned(m, Finalize, b.view))
      | Finalize => m.certificates.contains({ ...b, kind: Notarize }) and not(hasSigned(m, Nullify, b.view))
    },
  }

  // RC7: what a closing decides if this is the highest certificate in its statements.
  pure def closingOn(c: Ballot): Log = if (ends(c.log)) c.log else c.log.append(BY_CLOSING)

  // RC8
  pure def crossesLost(m: Member, log: Log): bool =
    m.lost or (last(log) != BY_CLOSING and m.recovered > tipView(log))

  // --- actions -----------------------------------------------------------------------------------------------------

  action init: bool = all {
    members' = HONEST.mapBy(_ => FRESH),
    signed' = HONEST.mapBy(_ => Set()),
    approved' = HONEST.mapBy(_ => Set()),
    epochs' = Set(),
    freshStarts' = HONEST.mapBy(_ => 0),
  }

  def updated(group: Set[int], change: Member => Member): int -> Member =
    HONEST.mapBy(v => if (group.contains(v)) change(members.get(v)) else members.get(v))

  action become(after: int -> Member): bool = all {
    members' = after, signed' = signed, approved' = approved, epochs' = epochs, freshStarts' = freshStarts,
  }

  action vote(group: Set[int], b: Ballot): bool = {
    val voters = group.intersect(VOTERS).filter(v => maySign(members.get(v), b))
    all {
      members' = updated(voters, m => { ...m, votes: m.votes.union(Set(b)) }),
      signed' = HONEST.mapBy(v => if (voters.contains(v)) signed.get(v).union(Set(b)) else signed.get(v)),
      approved' = approved, epochs' = epochs, freshStarts' = freshStarts,
    }
  }

  // A6
  action learn(group: Set[int], shown: Set[Ballot]): bool = {
    val valid = shown.intersect(certificates)
    become(updated(group, m => {
      ...m, certificates: m.certificates.union(valid), view: highest(valid.map(c => c.view + 1).union(Set(m.view)))
    }))
  }

  action close(group: Set[int]): bool = become(updated(group, m => { ...m, closed: m.closed or not(m.crossed) }))

  // Y7: an institute approves once, after its validator has closed, and only if it knows no higher certificate.
  action approve(group: Set[int], c: Ballot): bool = {
    val approvers = group.intersect(VOTERS).filter(v => and {
      certificates.contains(c) and c.kind != Nullify,
      approved.get(v) == Set(),
      members.get(v).closed,
      members.get(v).certificates.forall(known => known.kind == Nullify or known.view <= c.view),
    })
    all {
      approved' = HONEST.mapBy(v => if (approvers.contains(v)) Set(closingOn(c)) else approved.get(v)),
      members' = members, signed' = signed, epochs' = epochs, freshStarts' = freshStarts,
    }
  }

  action crossInto(v: int, log: Log): bool = {
    val isLost = crossesLost(members.get(v), log)
    if (members.get(v).crossed or not(decided.contains(log))) become(members) else all {
      members' = updated(Set(v), m => { ...m, crossed: true, lost: isLost }),
      epochs' = epochs.union(Set(log)),
      freshStarts' = freshStarts.setBy(v, count => if (isLost) count else count + 1),
      signed' = signed, approved' = approved,
    }
  }

  action lose(v: int): bool = become(updated(Set(v).intersect(LOSERS), _ => { ...FRESH, lost: true }))

  // A10: faulty validators reply with view 0. A newcomer waits for no further view.
  action recover(v: int, group: Set[int]): bool = {
    val repliers = group.intersect(VOTERS).filter(other => isOpen(members.get(other)))
    val reported = highest(repliers.map(other => members.get(other).view - 1))
    val goal = if (v == N) reported else reported + 2
    val mayRecover = members.get(v).lost and not(members.get(v).crossed) and isQuorum(repliers)
    // A real validator also waits for a certificate of the goal's view. Not waiting only adds behaviours.
    become(updated(if (mayRecover) Set(v) else Set(), m => { ...m, lost: false, recovered: goal }))
  }

  // --- random behaviours -------------------------------------------------------------------------------------------

  // Half of all groups are complete, or few samples would ever reach a quorum.
  action step: bool = {
    nondet some = HONEST.powerset().oneOf()
    nondet group = Set(some, HONEST).oneOf()
    nondet v = HONEST.oneOf()
    // Votes are likelier until a reconfiguration is certified, and crossing and state loss once it is decided.
    val early = 1.to(79).union(Set(81, 82, 93, 96, 97, 98))
    val late = 76.to(100).union(1.to(25).map(i => 3 * i))
    nondet dice = (if (decided != Set()) late else if (certificates.exists(known => ends(known.log))) 1.to(100) else early).oneOf()
    val view = members.get(v).view
    val certified = certificates.filter(c => c.kind != Nullify)
    nondet anyCertificate = certified.oneOf()
    nondet latest = certified.filter(c => certified.forall(other => other.view <= c.view)).oneOf()
    nondet c = Set(anyCertificate, latest).oneOf()
    if (dice <= 26) {
      val additions = ONLINE.union(Set(10 * view, 10 * view + 1))
      val logs = certified.map(base => additions.map(added => base.log.append(added)).union(Set(base.log))).flatten()
      val justified = logs.filter(log => log != List() and isJustified(members.get(v), log))
      nondet log = (if (justified == Set()) Set(List(10 * view)) else justified).oneOf()
      vote(group, { kind: Notarize, view: view, log: log })
    } else if (dice <= 32) vote(group, nullified(view))
    else if (dice <= 52) vote(group, { ...c, kind: Finalize })
    else if (dice <= 78) {
      nondet one = certificates.oneOf()
      learn(group, if (dice <= 58) Set(one) else certificates)
    } else if (dice <= 80) close(if (view > 2) group else group.intersect(Set(v)))
    else if (dice <= 86) approve(group, c)
    else {
      nondet loser = (if (group == HONEST) LOSERS else Set(v)).oneOf()
      nondet log = (if (decided == Set()) Set(List(BY_CLOSING)) else decided).oneOf()
      if (dice <= 92) crossInto(loser, log) else if (dice <= 95) lose(loser) else recover(loser, group)
    }
  }

  // --- invariants --------------------------------------------------------------------------------------------------

  val noFork: bool = finalized.forall(a => finalized.forall(b => isPrefix(a, b) or isPrefix(b, a)))
  val oneNextEpoch: bool = decided.union(epochs).size() <= 1
  val nothingFinalIsLost: bool = decided.forall(whole => finalized.forall(log => isPrefix(log, whole)))
  val nobodySignsTwice: bool = HONEST.forall(v => freshStarts.get(v) <= 1)
  val safe: bool = noFork and oneNextEpoch and nothingFinalIsLost and nobodySignsTwice

  // --- states that the samples must reach --------------------------------------------------------------------------

  val repetitionIsFinal: bool = certificates.exists(c => c.kind == Finalize and ends(c.log) and c.view > tipView(c.log) + 1)
  val closingAdoptsProposal: bool = decidedByClosing.exists(log => last(log) != BY_CLOSING)
  val crossesAgainAsLost: bool =
    HONEST.exists(v => freshStarts.get(v) == 1 and members.get(v).crossed and members.get(v).lost)
}
