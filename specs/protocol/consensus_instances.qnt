// Instances of the model in consensus.qnt. The first four satisfy `safe`. The last two exceed their fault tolerance,
// and the simulator must find a fork in them.

module four {
  import consensus(N = 4, QUORUM = 3, FAULTY = Set(3), LOSERS = Set(), MAX_VIEW = 5, SIDES = 2).* from "./consensus"
}

module seven {
  import consensus(N = 7, QUORUM = 5, FAULTY = Set(1, 2), LOSERS = Set(), MAX_VIEW = 4, SIDES = 2).* from "./consensus"
}

// State loss counts as the one fault that four validators tolerate (A10).
module fourWithLoss {
  import consensus(N = 4, QUORUM = 3, FAULTY = Set(), LOSERS = Set(1), MAX_VIEW = 6, SIDES = 2).* from "./consensus"
}

module sevenWithLoss {
  import consensus(N = 7, QUORUM = 5, FAULTY = Set(2), LOSERS = Set(1), MAX_VIEW = 5, SIDES = 2).* from "./consensus"
}

// Two Byzantine validators of four, although f is 1.
module tooManyFaulty {
  import consensus(N = 4, QUORUM = 3, FAULTY = Set(1, 3), LOSERS = Set(), MAX_VIEW = 3, SIDES = 2).* from "./consensus"
}

// Five validators with q = 2f + 1 instead of n - f (A15).
module smallQuorum {
  import consensus(N = 5, QUORUM = 3, FAULTY = Set(1), LOSERS = Set(), MAX_VIEW = 1, SIDES = 2).* from "./consensus"
}
