// An executable model of the voting rules A1 to A16 of consensus.md.
//
// Modelled: votes, certificates and views (A1 to A6); persisting before sending, with a crash at any moment (A8); state
// loss (A10); certificates of QUORUM = n - f (A15); closing an epoch and approving its tip (epochs.md, Y5 to Y7). A sent
// message may reach any validator at any later time, or never. Byzantine validators are maximally strong: all their
// possible votes exist from the start, and they propose on any parent.
//
// Not modelled: time and liveness (a timer may expire at any moment); the content of a height (A9, A17, A26: a proposal
// is only its view and parent); the next epoch (A13); evidence (A14); cosignatures; forwarding and catch-up (A7, A18).
// Catch-up mode (A27) only drops messages and withholds votes, which every validator of this model may do at any time.
// The simulator samples bounded behaviours, so this is not a proof.
module consensus {
  const N: int // validators, numbered from 0; the leader of view v is number v mod N (A15)
  const QUORUM: int
  const FAULTY: Set[int]
  const LOSERS: Set[int] // may lose state; at most f together with FAULTY (A10)
  const MAX_VIEW: int
  const SIDES: int // proposals per view by a Byzantine leader, or by an honest one across crashes

  type Kind = Notarize | Nullify | Finalize
  type Vote = { voter: int, view: int, kind: Kind, digest: int }
  type Certificate = { view: int, kind: Kind, digest: int }
  type Proposal = { view: int, parentView: int, parent: int }
  // A validator's state. `view` follows the highest certified view (A6), `chain` lists the finalized digests, and `floor`
  // is the finalized view. `closed` is the last view in which it may have cast a forgotten vote (A10). `ended` means
  // that it closed the epoch (Y5).
  type Memory = {
    votes: Set[Vote], certificates: Set[Certificate], chain: List[int], floor: int, view: int, lost: bool, closed: int,
    ended: bool
  }
  // Only records change a validator's state, and they become durable in order (A8).
  type Record = Signed(Vote) | Learned(Certificate) | Final({ digest: int, view: int }) | Recovered(int) | Closed
  type Reply = { to: int, boot: int, from: int, view: int }

  pure val NOTHING = -1 // the digest of a nullify vote
  pure val GENESIS = 0 // the parent of the first height, and its view
  pure val FRESH: Memory =
    { votes: Set(), certificates: Set(), chain: List(), floor: 0, view: 1, lost: false, closed: 0, ended: false }
  pure val FAULTS = (N - 1) / 3
  pure val VALIDATORS = 0.to(N - 1)
  pure val HONEST = VALIDATORS.exclude(FAULTY)

  var proposals: int -> Proposal // every proposal ever made, by digest
  var sent: Set[Vote] // every vote that an honest validator ever sent
  var live: int -> Memory
  var disk: int -> Memory
  var outbox: int -> List[Record] // records of `live` that are not durable yet, oldest first
  var boot: int -> int
  var replies: Set[Reply] // to validators that lost their state (A10)
  var answers: int -> (int -> int) // since this boot: each replier's highest certified view
  var reached: int -> int // for floorNeverGoesBack: the highest finalized view ever persisted
  var decided: Set[int] // the epoch's tip, once a reconfiguration is approved

  pure def leaderOf(view: int): int = view % N

  pure def last(chain: List[int]): int = if (chain.length() == 0) GENESIS else chain[chain.length() - 1]

  pure def isPrefix(a: List[int], b: List[int]): bool =
    a.length() <= b.length() and a == b.slice(0, a.length())

  pure def apply(m: Memory, record: Record): Memory =
    match record {
      | Signed(vote) => { ...m, votes: m.votes.union(Set(vote)) }
      | Learned(c) => {
          ...m, certificates: m.certificates.union(Set(c)), view: if (c.view >= m.view) c.view + 1 else m.view
        }
      // Finalization is atomic, and prunes everything up to the finalized view (A5, A8).
      | Final(f) => {
          ...m,
          votes: m.votes.filter(vote => vote.view > f.view),
          certificates: m.certificates.filter(c => c.view > f.view),
          chain: m.chain.append(f.digest),
          floor: f.view,
          view: if (f.view >= m.view) f.view + 1 else m.view,
        }
      | Recovered(view) => { ...m, lost: false, closed: view }
      | Closed => { ...m, ended: true }
    }

  // --- preconditions -----------------------------------------------------------------------------------------------

  pure def hasSigned(m: Memory, kind: Kind, view: int): bool =
    m.votes.exists(vote => vote.kind == kind and vote.view == view)

  pure def knows(m: Memory, kind: Kind, view: int): bool =
    m.certificates.exists(c => c.kind == kind and c.view == view)

  pure def maySign(m: Memory, view: int): bool = and {
    not(m.lost), // A10
    not(m.ended), // Y5
    view > m.closed, // A10
    view > m.floor, // A5
    view <= MAX_VIEW,
  }

  // A2: the parent is finalized or certified with exactly this digest, and every skipped view is nullified.
  pure def isJustified(m: Memory, p: Proposal): bool = and {
    or {
      p.parentView == m.floor and p.parent == m.chain.last(),
      m.certificates.exists(c => c.view == p.parentView and c.digest == p.parent and c.kind != Nullify),
    },
    p.parentView >= m.floor,
    p.parentView < p.view,
    (p.parentView + 1).to(p.view - 1).forall(skipped => knows(m, Nullify, skipped)),
  }

  pure def mayPropose(m: Memory, v: int, p: Proposal): bool = and {
    leaderOf(p.view) == v,
    p.view == m.view,
    maySign(m, p.view),
    not(hasSigned(m, Notarize, p.view)), // A1
    not(hasSigned(m, Nullify, p.view)), // A2
    isJustified(m, p),
  }

  pure def mayNotarize(m: Memory, p: Proposal): bool = and {
    p.view == m.view, // A2: the current view, and no other
    maySign(m, p.view),
    not(hasSigned(m, Notarize, p.view)), // A1
    not(hasSigned(m, Nullify, p.view)), // A2
    isJustified(m, p),
  }

  // A4, A6: only the current view can be nullified.
  pure def mayNullify(m: Memory): bool = and {
    maySign(m, m.view),
    not(hasSigned(m, Nullify, m.view)),
    not(hasSigned(m, Finalize, m.view)),
  }

  // A3: the validator need not have voted to notarize.
  pure def mayFinalize(m: Memory, view: int, digest: int): bool = and {
    maySign(m, view),
    m.certificates.contains({ view: view, kind: Notarize, digest: digest }),
    not(hasSigned(m, Finalize, view)),
    not(hasSigned(m, Nullify, view)),
  }

  // A view has one certificate per kind and no conflicting pair; a validator that sees a conflict halts.
  pure def agrees(m: Memory, c: Certificate): bool =
    m.certificates.forall(known => known.view == c.view implies and {
      known.kind != c.kind,
      not(known.kind == Nullify and c.kind == Finalize),
      not(known.kind == Finalize and c.kind == Nullify),
      known.kind != Nullify and c.kind != Nullify implies known.digest == c.digest,
    })

  // A8: a proposal is its leader's notarize vote.
  def isPublished(digest: int): bool = {
    val p = proposals.get(digest)
    val leader = leaderOf(p.view)
    FAULTY.contains(leader) or
      sent.contains({ voter: leader, view: p.view, kind: Notarize, digest: digest })
  }

  def hasVoted(voter: int, c: Certificate): bool =
    FAULTY.contains(voter) or
      sent.contains({ voter: voter, view: c.view, kind: c.kind, digest: c.digest })

  // A15. A validator counts its own vote before it is durable, and thus before others can see it (A8).
  def mayLearn(v: int, c: Certificate, signers: Set[int]): bool = {
    val m = live.get(v)
    and {
      c.view > m.floor,
      agrees(m, c),
      signers.size() >= QUORUM,
      signers.subseteq(VALIDATORS),
      signers.forall(s => or {
        hasVoted(s, c),
        s == v and m.votes.contains({ voter: v, view: c.view, kind: c.kind, digest: c.digest }),
      }),
    }
  }

  // Whether an adversary could assemble the certificate from sent votes and all of FAULTY's.
  def isCertifiable(c: Certificate): bool = VALIDATORS.filter(v => hasVoted(v, c)).size() >= QUORUM

  val certifiable: Set[Certificate] =
    sent.map(vote => { view: vote.view, kind: vote.kind, digest: vote.digest }).filter(c => isCertifiable(c))

  // The digests after the last finalized one up to *digest*, oldest first; empty if they do not connect.
  def pathTo(m: Memory, view: int, digest: int): List[int] = {
    val up = (m.floor + 1).to(view).fold({ at: digest, path: List() }, (walk, _) =>
      if (walk.at == m.chain.last() or not(proposals.keys().contains(walk.at))) walk
      else { at: proposals.get(walk.at).parent, path: List(walk.at).concat(walk.path) })
    if (up.at == m.chain.last()) up.path else List()
  }

  // A3, A18: a finalize certificate finalizes its proposal and all ancestors, which execute oldest first.
  def mayExecute(v: int, digest: int): bool = {
    val m = live.get(v)
    m.certificates.exists(c => and {
      c.kind == Finalize,
      c.view > m.floor,
      val path = pathTo(m, c.view, c.digest)
      path.length() > 0 and path[0] == digest,
    })
  }

  // --- actions -----------------------------------------------------------------------------------------------------

  action init = all {
    proposals' = Map(),
    sent' = Set(),
    live' = HONEST.mapBy(_ => FRESH),
    disk' = HONEST.mapBy(_ => FRESH),
    outbox' = HONEST.mapBy(_ => List()),
    boot' = HONEST.mapBy(_ => 1),
    replies' = Set(),
    answers' = HONEST.mapBy(_ => Map()),
    reached' = HONEST.mapBy(_ => 0),
    decided' = Set(),
  }

  action unchangedWorld = all { proposals' = proposals, sent' = sent }

  action unchangedDisk = all { disk' = disk, reached' = reached }

  action unchangedRecovery = all { boot' = boot, replies' = replies, answers' = answers, decided' = decided }

  action note(v: int, record: Record): bool = all {
    live' = live.setBy(v, m => m.apply(record)),
    outbox' = outbox.setBy(v, records => records.append(record)),
    unchangedDisk,
    unchangedRecovery,
  }

  action sign(v: int, view: int, kind: Kind, digest: int): bool =
    note(v, Signed({ voter: v, view: view, kind: kind, digest: digest }))

  action propose(v: int, digest: int, p: Proposal): bool = all {
    not(proposals.keys().contains(digest)),
    mayPropose(live.get(v), v, p),
    proposals' = proposals.put(digest, p),
    sent' = sent,
    sign(v, p.view, Notarize, digest),
  }

  // A Byzantine leader proposes on any earlier parent.
  action forge(digest: int, p: Proposal): bool = all {
    not(proposals.keys().contains(digest)),
    FAULTY.contains(leaderOf(p.view)),
    p.parentView < p.view,
    proposals' = proposals.put(digest, p),
    sent' = sent,
    live' = live,
    outbox' = outbox,
    unchangedDisk,
    unchangedRecovery,
  }

  action notarize(v: int, digest: int): bool = all {
    proposals.keys().contains(digest),
    isPublished(digest),
    mayNotarize(live.get(v), proposals.get(digest)),
    sign(v, proposals.get(digest).view, Notarize, digest),
    unchangedWorld,
  }

  action nullify(v: int, view: int): bool = all {
    view == live.get(v).view,
    mayNullify(live.get(v)),
    sign(v, view, Nullify, NOTHING),
    unchangedWorld,
  }

  action finalize(v: int, view: int, digest: int): bool = all {
    mayFinalize(live.get(v), view, digest),
    sign(v, view, Finalize, digest),
    unchangedWorld,
  }

  action learn(v: int, c: Certificate, signers: Set[int]): bool = all {
    mayLearn(v, c, signers),
    note(v, Learned(c)),
    unchangedWorld,
  }

  action execute(v: int, digest: int): bool = all {
    mayExecute(v, digest),
    note(v, Final({ digest: digest, view: proposals.get(digest).view })),
    unchangedWorld,
  }

  // A8: the oldest records become durable, and their votes are sent.
  action persist(v: int, count: int): bool = all {
    count >= 1,
    count <= outbox.get(v).length(),
    val durable = outbox.get(v).slice(0, count)
    all {
      val after = durable.foldl(disk.get(v), (m, record) => m.apply(record))
      all {
        disk' = disk.set(v, after),
        reached' = reached.setBy(v, before => if (after.floor > before) after.floor else before),
      },
      sent' = durable.foldl(sent, (others, record) =>
        match record {
          | Signed(vote) => others.union(Set(vote))
          | _ => others
        }),
      outbox' = outbox.setBy(v, records => records.slice(count, records.length())),
    },
    proposals' = proposals,
    live' = live,
    unchangedRecovery,
  }

  action restart(v: int, from: Memory): bool = all {
    live' = live.set(v, from),
    disk' = disk.set(v, from),
    outbox' = outbox.set(v, List()),
    boot' = boot.setBy(v, number => number + 1),
    answers' = answers.set(v, Map()),
    replies' = replies,
    decided' = decided,
    unchangedWorld,
  }

  // A8: a crash loses the records that were not durable, which nobody has seen.
  action crash(v: int): bool = all {
    restart(v, disk.get(v)),
    reached' = reached,
  }

  // A10: restart from an older or empty disk. The loss is detected unless the copy has every vote that was sent.
  action lose(v: int, copy: Memory): bool = all {
    LOSERS.contains(v),
    HONEST.exists(w => isPrefix(copy.chain, disk.get(w).chain)),
    copy.votes.forall(vote => vote.voter == v and sent.contains(vote)),
    copy.certificates.forall(c => isCertifiable(c)),
    or {
      copy.lost,
      sent.forall(vote => vote.voter == v and vote.view > copy.floor implies copy.votes.contains(vote)),
    },
    restart(v, copy),
    reached' = reached.set(v, copy.floor),
  }

  // A10: only validators that are neither lost nor closed (Y5) reply, with the view before their current one.
  action reply(from: int, asker: int, asked: int): bool = all {
    from != asker,
    asked <= boot.get(asker),
    not(live.get(from).lost),
    not(live.get(from).ended),
    replies' = replies.union(Set({ to: asker, boot: asked, from: from, view: live.get(from).view - 1 })),
    boot' = boot,
    answers' = answers,
    decided' = decided,
    live' = live,
    outbox' = outbox,
    unchangedDisk,
    unchangedWorld,
  }

  // A10: only the first n - f replies count.
  action hear(v: int, from: int, view: int): bool = all {
    live.get(v).lost,
    answers.get(v).keys().size() < N - FAULTS,
    from != v,
    or {
      FAULTY.contains(from),
      replies.contains({ to: v, boot: boot.get(v), from: from, view: view }),
    },
    answers' = answers.setBy(v, known => known.put(from, view)),
    boot' = boot,
    replies' = replies,
    decided' = decided,
    live' = live,
    outbox' = outbox,
    unchangedDisk,
    unchangedWorld,
  }

  // A10: after n - f replies, a view two above their highest has passed, so every forgotten vote is covered.
  action recover(v: int): bool = {
    val known = answers.get(v)
    val left = live.get(v).view - 1
    all {
      live.get(v).lost,
      known.keys().size() >= N - FAULTS,
      known.keys().forall(from => left >= known.get(from) + 2),
      note(v, Recovered(left)),
      unchangedWorld,
    }
  }

  // Y5: closing is irreversible, and durable before it is announced.
  action close(v: int): bool = all {
    not(live.get(v).ended),
    note(v, Closed),
    unchangedWorld,
  }

  def viewOf(digest: int): int = if (digest == GENESIS) GENESIS else proposals.get(digest).view

  // Y5, Y7: the validator kept its state, closed, and knows no certified height above this tip.
  def mayApprove(m: Memory, tip: int): bool = and {
    m.ended,
    not(m.lost),
    m.closed == 0 or m.floor > m.closed,
    m.floor <= viewOf(tip),
    m.certificates.forall(c => c.kind != Nullify implies c.view <= viewOf(tip)),
  }

  // Y6, Y7: a quorum of institutes approves a certified height. Byzantine ones approve anything.
  action decide(tip: int): bool = all {
    decided == Set(),
    VALIDATORS.filter(v => FAULTY.contains(v) or mayApprove(disk.get(v), tip)).size() >= QUORUM,
    tip == GENESIS or certifiable.exists(c => c.digest == tip),
    decided' = Set(tip),
    boot' = boot,
    replies' = replies,
    answers' = answers,
    live' = live,
    outbox' = outbox,
    unchangedDisk,
    unchangedWorld,
  }

  // --- exploration -------------------------------------------------------------------------------------------------

  // The possible parents of a proposal: certified views with their digests.
  pure def standable(m: Memory): Set[{ parentView: int, parent: int }] =
    m.certificates.filter(c => c.kind != Nullify).map(c => { parentView: c.view, parent: c.digest })
      .union(Set({ parentView: m.floor, parent: m.chain.last() }))

  def sidesOf(view: int): int = proposals.keys().filter(digest => proposals.get(digest).view == view).size()

  action someProposal(v: int): bool = all {
    leaderOf(live.get(v).view) == v,
    sidesOf(live.get(v).view) < SIDES,
    nondet on = standable(live.get(v)).oneOf()
    propose(v, proposals.keys().size() + 1, { view: live.get(v).view, parentView: on.parentView, parent: on.parent }),
  }

  action someForgery: bool = {
    // Only views that an honest validator is in, with any parent that could be certified.
    val views = 1.to(MAX_VIEW).filter(view => FAULTY.contains(leaderOf(view)) and sidesOf(view) < SIDES and
      HONEST.exists(v => live.get(v).view == view))
    val parents = proposals.keys().map(digest => { parentView: proposals.get(digest).view, parent: digest })
      .union(Set({ parentView: 0, parent: GENESIS }))
    all {
      views.size() > 0,
      nondet view = views.oneOf()
      nondet on = parents.filter(parent => parent.parentView < view).oneOf()
      forge(proposals.keys().size() + 1, { view: view, parentView: on.parentView, parent: on.parent }),
    }
  }

  action someNotarize(v: int): bool = {
    val open = proposals.keys().filter(digest => and {
      isPublished(digest),
      mayNotarize(live.get(v), proposals.get(digest)),
    })
    all {
      open.size() > 0,
      nondet digest = open.oneOf()
      notarize(v, digest),
    }
  }

  action someFinalize(v: int): bool = {
    val open = live.get(v).certificates.filter(c => c.kind == Notarize and mayFinalize(live.get(v), c.view, c.digest))
    all {
      open.size() > 0,
      nondet c = open.oneOf()
      finalize(v, c.view, c.digest),
    }
  }

  action someCertificate(v: int): bool = {
    val own = live.get(v).votes.map(vote => { view: vote.view, kind: vote.kind, digest: vote.digest })
    val open = sent.map(vote => { view: vote.view, kind: vote.kind, digest: vote.digest }).union(own)
      .map(c => { certificate: c, signers: VALIDATORS.filter(s => hasVoted(s, c) or s == v and own.contains(c)) })
      .filter(found => mayLearn(v, found.certificate, found.signers))
    all {
      open.size() > 0,
      nondet found = open.oneOf()
      learn(v, found.certificate, found.signers),
    }
  }

  action someHeight(v: int): bool = {
    val open = proposals.keys().filter(digest => mayExecute(v, digest))
    all {
      open.size() > 0,
      nondet digest = open.oneOf()
      execute(v, digest),
    }
  }

  action somePersist(v: int): bool = all {
    outbox.get(v).length() > 0,
    nondet count = 1.to(outbox.get(v).length()).oneOf()
    persist(v, count),
  }

  action someLoss: bool = all {
    LOSERS.size() > 0,
    nondet v = LOSERS.oneOf()
    all {
      not(live.get(v).lost),
      nondet height = 0.to(disk.get(v).chain.length()).oneOf()
      val chain = disk.get(v).chain.slice(0, height)
      val floor = if (height == 0) 0 else proposals.get(chain.last()).view
      lose(v, { ...FRESH, chain: chain, floor: floor, view: floor + 1, lost: true }),
    },
  }

  action someRecovery: bool = all {
    LOSERS.size() > 0,
    nondet v = LOSERS.oneOf()
    nondet from = VALIDATORS.exclude(Set(v)).oneOf()
    all {
      live.get(v).lost,
      any {
        recover(v),
        // A Byzantine validator replies with view 0, the worst case.
        all { FAULTY.contains(from), not(answers.get(v).keys().contains(from)), hear(v, from, 0) },
        all {
          HONEST.contains(from),
          not(replies.exists(each => each.to == v and each.from == from and each.boot == boot.get(v))),
          reply(from, v, boot.get(v)),
        },
        val open = replies.filter(each =>
          each.to == v and each.boot == boot.get(v) and not(answers.get(v).keys().contains(each.from)))
        all {
          open.size() > 0,
          nondet each = open.oneOf()
          hear(v, each.from, each.view),
        },
      },
    },
  }

  action idle = all { unchangedWorld, unchangedDisk, unchangedRecovery, live' = live, outbox' = outbox }

  // One enabled action. Actions that would end most behaviours early are rare.
  action step = {
    nondet v = HONEST.oneOf()
    nondet dice = 1.to(100).oneOf()
    if (dice > 30 and outbox.get(v).length() > 0) persist(v, outbox.get(v).length())
    else any {
      someProposal(v),
      someNotarize(v),
      someFinalize(v),
      someCertificate(v),
      someHeight(v),
      somePersist(v),
      all { dice <= 8, nullify(v, live.get(v).view) },
      someForgery,
      all { dice > 97, crash(v) },
      all { dice == 9, someLoss },
      someRecovery,
      idle,
    }
  }

  // Like `step`, but validators close the epoch after a height is finalized, and then approve a tip.
  action stepToEnd = {
    nondet v = HONEST.oneOf()
    nondet tip = proposals.keys().union(Set(GENESIS)).oneOf()
    nondet dice = 1.to(20).oneOf()
    if (dice < 6 and HONEST.exists(w => disk.get(w).floor > 0)) any { close(v), decide(tip), idle } else step
  }

  // --- invariants --------------------------------------------------------------------------------------------------

  // I1, and the reason for A15: with n = 5, two quorums of 2f + 1 = 3 might share no honest validator.
  pure val quorumsShareAnHonestValidator = 2 * QUORUM - N >= FAULTY.union(LOSERS).size() + 1

  // A1, across restarts and state loss: `sent` is never pruned.
  val oneNotarizePerView = sent.map(vote => (vote.voter, vote.view, vote.kind)).size() == sent.size()

  // A3 and A4.
  val noFinalizeWithNullify = sent.forall(a => a.kind == Finalize implies
    not(sent.contains({ voter: a.voter, view: a.view, kind: Nullify, digest: NOTHING })))

  // I2.
  val oneCertifiedDigestPerView = {
    val digests = certifiable.filter(c => c.kind != Nullify).map(c => (c.view, c.digest))
    digests.size() == digests.map(pair => pair._1).size()
  }

  // I3.
  val noFinalAndNullCertificate = certifiable.forall(a => a.kind == Finalize implies
    not(certifiable.contains({ view: a.view, kind: Nullify, digest: NOTHING })))

  // I4: safety.
  val finalizedChainsArePrefixes = HONEST.forall(v => HONEST.forall(w => {
    val a = live.get(v).chain
    val b = live.get(w).chain
    isPrefix(a, b) or isPrefix(b, a)
  }))

  // A3: a finalize vote implies a notarize certificate.
  val finalizedIsNotarized = sent.forall(vote => vote.kind == Finalize implies
    isCertifiable({ ...voteless(vote), kind: Notarize }))

  pure def voteless(vote: Vote): Certificate = { view: vote.view, kind: vote.kind, digest: vote.digest }

  // A2: every finalized height is notarized, and every skipped view is nullified.
  val ancestorsNotarized = HONEST.forall(v => live.get(v).chain.foldl({ ok: true, at: 0 }, (below, digest) => {
    val p = proposals.get(digest)
    {
      ok: and {
        below.ok,
        p.parentView == below.at,
        isCertifiable({ view: p.view, kind: Notarize, digest: digest }),
        (below.at + 1).to(p.view - 1).forall(view =>
          isCertifiable({ view: view, kind: Nullify, digest: NOTHING })),
      },
      at: p.view,
    }
  }).ok)

  // A5, A8.
  val floorNeverGoesBack = HONEST.forall(v => disk.get(v).floor >= reached.get(v) and
    live.get(v).floor >= disk.get(v).floor)

  // A8: a sent vote survives a crash until its view is finalized.
  val sentIsDurable = sent.forall(vote => or {
    LOSERS.contains(vote.voter),
    vote.view <= disk.get(vote.voter).floor,
    disk.get(vote.voter).votes.contains(vote),
  })

  // A8.
  val memoryIsDiskAndOutbox = HONEST.forall(v =>
    live.get(v) == outbox.get(v).foldl(disk.get(v), (m, record) => m.apply(record)))

  // A6, on which A10 depends (I8): nobody signs in a view before the previous one is certified.
  val viewsAreEnteredByCertificate = sent.forall(vote => or {
    vote.view == 1,
    certifiable.exists(c => c.view == vote.view - 1),
  })

  // Y6: every height that is ever finalized is the epoch's tip or an ancestor of it.
  val nothingFinalIsLost = decided.forall(tip => {
    val up = 1.to(MAX_VIEW).fold({ at: tip, path: List() }, (walk, _) =>
      if (walk.at == GENESIS) walk else { at: proposals.get(walk.at).parent, path: List(walk.at).concat(walk.path) })
    HONEST.forall(v => isPrefix(live.get(v).chain, up.path))
  })

  val safe = and {
    nothingFinalIsLost,
    oneNotarizePerView,
    noFinalizeWithNullify,
    oneCertifiedDigestPerView,
    noFinalAndNullCertificate,
    finalizedChainsArePrefixes,
    finalizedIsNotarized,
    ancestorsNotarized,
    floorNeverGoesBack,
    sentIsDurable,
    memoryIsDiskAndOutbox,
    viewsAreEnteredByCertificate,
  }

  // --- witnesses: states that must be reachable, or the invariants are vacuous -------------------------------------

  val heightIsFinal = HONEST.exists(v => live.get(v).chain.length() > 0)
  val twoHeightsAreFinal = HONEST.exists(v => live.get(v).chain.length() > 1)
  val viewIsSkipped = HONEST.exists(v => live.get(v).chain.indices().exists(at =>
    proposals.get(live.get(v).chain[at]).view > (if (at == 0) 1 else proposals.get(live.get(v).chain[at - 1]).view + 1)))
  val notarizedAndNullified = certifiable.exists(c => c.kind == Notarize and
    certifiable.contains({ view: c.view, kind: Nullify, digest: NOTHING }))
  val leaderEquivocates = proposals.keys().exists(a => proposals.keys().exists(b => a != b and
    proposals.get(a).view == proposals.get(b).view))
  val epochEndsOnAHeight = decided.exists(tip => tip != GENESIS)
  val loserSignsAgain = LOSERS.exists(v => answers.get(v).keys().size() > 0 and
    not(live.get(v).lost) and live.get(v).votes.size() > 0)
}
