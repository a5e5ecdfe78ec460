"""Byzantine fault-tolerant consensus: the Simplex protocol, by the rules of specs/protocol/consensus.md.

This package does no I/O. ``replica.Replica.step`` takes the time and an event, such as a peer's message, and returns
``effects``, such as "store this" or "send that". In a node, ``glasslog_node.runtime`` supplies the events, and
``glasslog_node.effect_executor`` carries out the effects. The simulator in tests/system/simulation runs the same
replica with a simulated network and disk.

The following tour takes one attestation from a lab's request into every node's LMDB database. A name without a
package is a module of this package. The packages ``glasslog_node`` and ``glasslog_store`` are in the folder node/.

1. **Request.** The lab posts the attestation to its own node (``glasslog_node.api.private_routes``).
   ``glasslog_node.submission.service`` checks it and writes it to ``glasslog_store.spool``. The node acknowledges the
   request only after that write, so a crash cannot lose the attestation.

2. **Block.** The same service batches the waiting attestations into a block, and signs its header with the lab's key
   (``glasslog.ledger.block`` and ``glasslog.ledger.block_body``). Each block names the hash of the lab's previous one.

3. **Gossip.** ``block_exchange.BlockExchange`` sends the block directly to the validators, over the libp2p links
   of ``glasslog_node.network.link``. If a validator is not connected, the replica also announces the block's header
   by gossipsub (``glasslog_node.network.gossip``), and that validator requests the block from a peer
   (``block_fetcher``). Each validator verifies the block, stores it, and adds it to its ``block_pool``.

4. **Proposal.** Validators take turns as the leader, and each turn is a *view*. The leader proposes the next *height*,
   which is a batch of blocks (``proposer`` and ``proposal_builder``). The proposal has references to the blocks, and
   the Merkle root that the log will have after them. ``glasslog.ledger.ledger.extend`` computes that root.

5. **Quorum.** Each validator computes the root again, and votes to *notarize* the proposal if it agrees.
   ``vote_tally.Tally.add_vote`` counts the votes, and returns a certificate when they reach the quorum of
   ``glasslog.ledger.membership.quorum_size``, such as three of four validators. The validators then enter the next
   view, and vote to *finalize*. A quorum of these votes makes the height final, with all heights before it.
   A validator whose timer expires first votes to *nullify* instead, and a quorum of those votes skips the view.
   ``replica.Replica._cast`` stores every vote before it is sent, so that a restarted validator cannot contradict it.

6. **Store.** ``replica.Replica._finalize`` returns an ``effects.FinalHeight`` record. The executor passes it to
   ``glasslog_store.group_commit``, which runs the LMDB write transactions. Within one transaction,
   ``glasslog_store.consensus_records._finalize`` appends the entries, the Merkle tiles and the height itself.
   The nodes of labs and observers do not vote, but they verify the certificates and store the same heights.

7. **Checkpoint.** Each validator signs the log's new size and root (``checkpoint_publisher``), and ``cosigning``
   collects these signatures. With a quorum of them, the checkpoint is published. The lab's node can now give a proof
   that the attestation is in the log (``glasslog.bundle.builder``), which anybody can verify offline.

Most other modules handle what can interrupt this path:

- A leader is absent or slow: ``view_timer``.
- An author has spent its byte budget: ``block_budget``.
- Data is missing, and some peers may not serve it: ``request_scheduler``.
- A node has fallen behind: ``catch_up_mode``, ``catch_up_sync``, ``block_download`` and ``certificate_relay``.
- A node restarts, or has lost data: ``durable_state``, ``rollback_detection`` and ``state_loss_recovery``.
- A member signs two conflicting messages: ``equivocation_evidence``.
- The members or their keys change: ``change_pool``, ``change_proposals`` and ``epoch_transition``.
"""
