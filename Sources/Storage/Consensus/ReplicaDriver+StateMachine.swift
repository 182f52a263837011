import Raft

/// Runs the state machine's work in tasks. ``Replica`` decides when.
extension ReplicaDriver {
  func startApplying() {
    guard let batch = replica.nextBatch() else { return }
    // The task answers callers directly: passing the answers through a step would delay them.
    var commands: [(offset: Int, answer: Answer)] = []
    var changes: [FailureAnswer] = []
    for proposal in batch.proposals {
      if let answer = answers.removeValue(forKey: proposal.id) {
        commands.append((proposal.offset, answer))
      } else if let answer = changeAnswers.removeValue(forKey: proposal.id) {
        changes.append(answer)
      }
    }
    Task(executorPreference: machine.taskExecutor) { [self, commands, changes] in
      do {
        let outcomes = try await machine.apply(batch.entries, first: batch.first)
        for (offset, answer) in commands {
          guard let outcome = outcomes[offset] else {
            preconditionFailure("no outcome of command \(batch.first + UInt64(offset))")
          }
          answer.resume(returning: .success(outcome))
        }
        for answer in changes { answer.resume(returning: nil) }
        put(.completed(.batch))
      } catch {
        let reason = "the state cannot be written: \(error)"
        put(.failed(reason))
        for (_, answer) in commands { answer.resume(returning: .failure(.halted(reason))) }
        for answer in changes { answer.resume(returning: .halted(reason)) }
      }
    }
  }

  func commit() {
    Task(executorPreference: machine.taskExecutor) { [self] in
      do {
        try await machine.commit()
        put(.completed(.commit))
      } catch {
        // Applied entries may be lost. A restart applies them again from the log.
        put(.failed("the state cannot be written: \(error)"))
      }
    }
  }

  func checkpoint() {
    Task {
      do {
        put(.completed(.checkpoint(try await machine.checkpoint())))
      } catch {
        logger.warning("checkpoint failed", metadata: ["reason": "\(error)"])
        put(.completed(.checkpoint(nil)))
      }
    }
  }

  // MARK: snapshots

  func writeSnapshot() {
    let path = outgoingSnapshotPath
    Task {
      // An earlier snapshot with this path may still wait for its deletion.
      await files.run {}
      do {
        put(.completed(.writeSnapshot(try await machine.writeSnapshot(to: path).position)))
      } catch {
        logger.error("snapshot not written", metadata: ["reason": "\(error)"])
        put(.completed(.writeSnapshot(nil)))
      }
    }
  }

  func sendSnapshot(_ base: LogBase, to voter: Voter, _ term: Term) {
    logger.notice(
      "sending snapshot", metadata: ["to": "\(voter.id)", "index": "\(base.position.index)"])
    let path = outgoingSnapshotPath
    transport?.sendSnapshot(path, base: base, term: term, to: voter) {
      [weak self] installed in
      self?.remove(path) { [weak self] in self?.put(.completed(.sendSnapshot(installed: installed)))
      }
    }
  }

  func snapshotArrived(_ snapshot: ArrivedSnapshot, from: NodeID, term: Term) {
    guard arrived == nil else {
      return remove(snapshot.path) { snapshot.answer.resume(returning: nil) }
    }
    arrived = snapshot
    perform(replica.step(.snapshotArrived(from: from, term: term, base: snapshot.base), at: now))
  }

  func install(_ base: LogBase) {
    guard let path = arrived?.path else { preconditionFailure("no snapshot of \(base.position)") }
    logger.notice("installing snapshot", metadata: ["index": "\(base.position.index)"])
    Task {
      do {
        try await machine.install(path, base: base)
        put(.snapshotInstalled(failure: nil))
      } catch {
        put(.snapshotInstalled(failure: "a snapshot cannot be installed: \(error)"))
      }
    }
  }

  func snapshotInstalled(_ failure: String?) {
    if let failure {
      perform(replica.halt(failure))
    } else {
      perform(replica.completed(.installSnapshot, at: now))
    }
    endSnapshot(
      installed: failure == nil ? arrived?.base.position.index : nil, deletesFile: false)
  }

  /// Answers the sender of the received snapshot.
  func endSnapshot(installed: Index?, deletesFile: Bool) {
    guard let arrived else { return }
    self.arrived = nil
    guard deletesFile else { return arrived.answer.resume(returning: installed) }
    remove(arrived.path) { arrived.answer.resume(returning: installed) }
  }
}
