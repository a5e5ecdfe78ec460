// Checks recorded traces against the model in consensus.qnt: each event must be enabled, and leave its validator in
// the state that the model predicts. An event's first number is the validator; vote kinds are those of A16.

module traceEvents {
  type Event =
    | Proposes((int, int, int, int, int)) // digest, view, parent's view, parent
    | Forges((int, int, int, int)) // digest, view, parent's view, parent: by a Byzantine leader, at its first mention
    | Notarizes((int, int)) // digest
    | Nullifies((int, int)) // view
    | Finalizes((int, int, int)) // view, digest
    | Learns((int, int, int, int, Set[int])) // view, kind, digest, signers
    | Executes((int, int, int)) // digest, height
    | Persists((int, int)) // how many records
    | Sends((int, int, int, int)) // view, kind, digest: the validator sends this vote for the first time
    | Crashes(int)
    // The restored state: finalized digests, votes, certificates, whether the loss is detected, and the view of an
    // earlier recovery.
    | Loses((int, List[int], Set[(int, int, int)], Set[(int, int, int)], bool, int))
    | Replies((int, int, int)) // requester, the requester's boot number
    | Hears((int, int, int)) // replier, highest certified view
    | Recovers(int)
    | Stands((int, int, int, int, int)) // view, finalized view, number of votes and of certificates above it
}

module conformance {
  import traceEvents.*

  // Traces are split into lists of CHUNK events, because type checking is quadratic in a list's length.
  pure val CHUNK = 16
  const RECORDED: { n: int, faulty: Set[int], losers: Set[int], traces: List[List[List[Event]]] }

  import consensus(
    N = RECORDED.n,
    QUORUM = RECORDED.n - (RECORDED.n - 1) / 3,
    FAULTY = RECORDED.faulty,
    LOSERS = RECORDED.losers,
    MAX_VIEW = 1000000,
    SIDES = 0
  ).* from "./consensus"

  var traces: List[List[List[Event]]] // the traces of RECORDED, evaluated once
  var at: (int, int) // which trace, and how many of its events conform

  pure def kindOf(number: int): Kind = if (number == 1) Notarize else if (number == 2) Nullify else Finalize

  pure def highest(views: Set[int]): int = views.fold(0, (a, b) => if (a > b) a else b)

  def copyOf(
    v: int, chain: List[int], votes: Set[(int, int, int)], certificates: Set[(int, int, int)], lost: bool, closed: int
  ): Memory = {
    val floor = if (chain.length() == 0) 0 else proposals.get(chain.last()).view
    {
      votes: votes.map(vote => { voter: v, view: vote._1, kind: kindOf(vote._2), digest: vote._3 }),
      certificates: certificates.map(c => { view: c._1, kind: kindOf(c._2), digest: c._3 }),
      chain: chain,
      floor: floor,
      view: 1 + highest(certificates.map(c => c._1).union(Set(floor))),
      lost: lost,
      closed: closed,
      ended: false,
    }
  }

  action happens(event: Event): bool =
    match event {
      | Proposes(e) => propose(e._1, e._2, { view: e._3, parentView: e._4, parent: e._5 })
      | Forges(e) => forge(e._1, { view: e._2, parentView: e._3, parent: e._4 })
      | Notarizes(e) => notarize(e._1, e._2)
      | Nullifies(e) => nullify(e._1, e._2)
      | Finalizes(e) => finalize(e._1, e._2, e._3)
      | Learns(e) => learn(e._1, { view: e._2, kind: kindOf(e._3), digest: e._4 }, e._5)
      | Executes(e) => all { live.get(e._1).chain.length() + 1 == e._3, execute(e._1, e._2) }
      | Persists(e) => persist(e._1, e._2)
      | Sends(e) => all { sent.contains({ voter: e._1, view: e._2, kind: kindOf(e._3), digest: e._4 }), idle }
      | Crashes(v) => crash(v)
      | Loses(e) => lose(e._1, copyOf(e._1, e._2, e._3, e._4, e._5, e._6))
      | Replies(e) => reply(e._1, e._2, e._3)
      | Hears(e) => hear(e._1, e._2, e._3)
      | Recovers(v) => recover(v)
      | Stands(e) => all {
          val m = live.get(e._1)
          m.view == e._2 and m.floor == e._3 and m.votes.size() == e._4 and m.certificates.size() == e._5,
          idle,
        }
    }

  action begin = all { init, traces' = RECORDED.traces, at' = (0, 0) }

  val trace = traces[at._1]

  val isOver = {
    val chunk = at._2 / CHUNK
    chunk >= trace.length() or at._2 % CHUNK >= trace[chunk].length()
  }

  action follow = all {
    traces' = traces,
    if (isOver) all { at._1 + 1 < traces.length(), init, at' = (at._1 + 1, 0) }
    else all { happens(trace[at._2 / CHUNK][at._2 % CHUNK]), at' = (at._1, at._2 + 1) },
  }

  val endsSafe = isOver implies safe
  val conforms = at._1 + 1 == traces.length() and isOver
}
