import Base
import MasterState
import Messages
import RPC
import Shadows

/// Stores several small objects in step, so that they share their log entries and one call to each
/// slave (docs/design/archive.md#4-commits-and-history).
///
/// Each object gets one attempt. If that fails, its owner sends it alone, and so gets the retries
/// and the errors of ``UploadPipeline``.
struct GroupUpload: Sendable {
  /// A new object that the state has accepted.
  struct Object: Sendable {
    /// The object's place in the call.
    let number: Int
    let draft: CommitUpload
    let epoch: UInt32
    let sealed: ArraySlice<UInt8>
  }

  private typealias Planned = (object: Object, attempt: UploadAttempt)
  private typealias Shadows = [(name: [UInt8], body: [UInt8])]

  private enum Event: Sendable {
    case answered(slave: String, failure: RPCError?)
    case gracePeriodEnded
  }

  /// The answers of the slaves to their calls.
  private struct Answers {
    var stored: Set<String> = []
    var failures: [String: RPCError] = [:]

    var count: Int { stored.count + failures.count }

    /// Returns what has become of an object's shadows, by their offsets.
    func outcomes(of attempt: UploadAttempt) -> (stored: Set<Int>, failures: [Int: RPCError]) {
      let slaves = attempt.placements.map(\.slave)
      var failed: [Int: RPCError] = [:]
      for offset in slaves.indices { failed[offset] = failures[slaves[offset]] }
      return (Set(slaves.indices.filter { stored.contains(slaves[$0]) }), failed)
    }
  }

  let pipeline: UploadPipeline
  let context: CallContext

  private var slaves: SlaveDirectory { pipeline.slaves }

  /// Returns the replies for the objects that are stored, by their numbers, and names their files
  /// in the call's audit entry.
  func store(_ objects: [Object]) async throws -> [Int: GroupedReply] {
    let place = try await pipeline.groups.enter()
    defer { place.leave() }
    let planned = plan(objects)
    for (_, attempt) in planned { pipeline.active.insert(attempt.upload) }
    defer { for (_, attempt) in planned { pipeline.active.remove(attempt.upload) } }
    let outcomes = try await propose(planned.map(\.attempt.begin))
    let begun = zip(planned, outcomes).filter { $1.isNewSuccess }.map(\.0)
    let replies: [Int: GroupedReply]
    do { replies = try await commit(write(begun)) } catch {
      await abort(begun)
      throw error
    }
    await abort(begun.filter { replies[$0.object.number] == nil })
    return replies
  }

  /// Chooses the slaves. Leaves out the objects that find too few, or one that takes no groups.
  private func plan(_ objects: [Object]) -> [Planned] {
    let snapshots = slaves.snapshots()
    let able = Set(snapshots.map(\.node).filter { slaves.status(of: $0)?.takesGroups == true })
    return objects.compactMap { object in
      guard
        let places = try? pipeline.placement.placesForNewObject(
          on: snapshots, entropy: Runtime.entropy), able.isSuperset(of: places.slaves),
        let attempt = try? UploadAttempt(object.draft, epoch: object.epoch, on: places)
      else { return nil }
      return (object, attempt)
    }
  }

  /// Proposes the commands together, and returns their outcomes in order.
  private func propose(_ commands: [LogCommand.Command]) async throws -> [LogOutcome] {
    try await withThrowingTaskGroup(of: (Int, LogOutcome).self) { group in
      for (at, command) in commands.enumerated() {
        group.addTask { (at, try await pipeline.log.propose(command)) }
      }
      var outcomes = [LogOutcome](repeating: LogOutcome(), count: commands.count)
      for try await (at, outcome) in group { outcomes[at] = outcome }
      return outcomes
    }
  }

  /// Writes the shadows. Returns the objects that have enough of them, each with its missing ones.
  private func write(_ all: [Planned]) async throws -> [(Planned, missing: [ShadowPlacement])] {
    let shadows = try await compute(sizeBytes: all.reduce(0) { $0 + $1.object.sealed.count }) {
      var shadows: [String: Shadows] = [:]
      for (object, attempt) in all {
        let split = attempt.codec.split(
          object.sealed, stripes: attempt.codec.layout.stripes,
          shadowCount: attempt.placements.count, entropy: Runtime.entropy)
        for (place, shadow) in zip(attempt.placements, split) {
          shadows[place.slave, default: []].append((place.name, shadow.body))
        }
      }
      return shadows
    }
    let answers = await send(shadows, of: all.map(\.attempt), mark: try await pipeline.state.mark())
    return all.compactMap { planned in
      let (stored, failures) = answers.outcomes(of: planned.attempt)
      let missing = try? pipeline.missing(
        of: planned.attempt, stored: stored, failures: failures, blamesOthers: true, context)
      return missing.map { (planned, $0) }
    }
  }

  /// Sends each slave its shadows, and waits for slow slaves as ``UploadPipeline`` does.
  private func send(_ shadows: [String: Shadows], of attempts: [UploadAttempt], mark: MasterMark)
    async -> Answers
  {
    let writer = ShadowWriter(slaves: slaves, mark: mark)
    let options = CallOptions(within: context, atMost: UploadPipeline.writeTimeout)
    let began = Instant.now
    return await withTaskGroup(of: Event.self) { group in
      defer { group.cancelAll() }
      for (slave, own) in shadows.sorted(by: { $0.key < $1.key }) {
        group.addTask {
          do throws(RPCError) { try await writer.write(group: own, to: slave, options) } catch {
            return .answered(slave: slave, failure: error)
          }
          return .answered(slave: slave, failure: nil)
        }
      }
      var answers = Answers()
      var isGracePeriodOver = false
      while answers.count < shadows.count, let event = await group.next() {
        switch event {
        case .gracePeriodEnded: isGracePeriodOver = true
        case .answered(let slave, let failure?): answers.failures[slave] = failure
        case .answered(let slave, nil):
          answers.stored.insert(slave)
          guard answers.stored.count == (shadows.count + 1) / 2 else { break }
          let gracePeriod = UploadPipeline.gracePeriod(since: began)
          group.addTask {
            try? await Runtime.clock.sleep(for: gracePeriod)
            return .gracePeriodEnded
          }
        }
        if isGracePeriodOver,
          attempts.allSatisfy({ pipeline.canLeave($0, stored: answers.outcomes(of: $0).stored) })
        {
          break
        }
      }
      return answers
    }
  }

  private func commit(_ written: [(Planned, missing: [ShadowPlacement])]) async throws
    -> [Int: GroupedReply]
  {
    let ring = pipeline.keys.ring
    let commands = try written.map { try $0.0.attempt.commit(under: ring) }
    let outcomes: [LogOutcome]
    do { outcomes = try await propose(commands) } catch {
      // Any of them may be stored.
      context.audit(files: written.flatMap { $0.0.attempt.record.files.map(\.fileID) })
      throw error
    }
    var replies: [Int: GroupedReply] = [:]
    for (((object, attempt), missing), outcome) in zip(written, outcomes) where outcome.isNewSuccess
    {
      context.audit(files: attempt.record.files.map(\.fileID))
      for place in missing { slaves.reportMissing(place.name, on: place.slave) }
      replies[object.number] = GroupedReply(
        commit: outcome.commit ?? CommitReply(), shadowBytes: attempt.shadowBytes)
    }
    return replies
  }

  private func abort(_ all: [Planned]) async {
    await withTaskGroup(of: Void.self) { group in
      for (_, attempt) in all { group.addTask { await pipeline.abort(attempt.upload) } }
    }
  }
}

extension LogOutcome {
  /// Whether the command was neither refused nor preceded by another upload of its object.
  fileprivate var isNewSuccess: Bool { status == 0 && !existed }
}
