import Base
import ImagePipeline
import Logging
import Messages
import RPC

/// A job that gives a typed row to each stored patient or series that lacks it
/// (docs/design/upgrades.md#filling-in).
///
/// A row that is up to date has a mark among its tokens, and the masters list the subjects without
/// it. So a restarted daemon or a second one continues the job.
struct Backfill: Sendable {
  /// The name of the worker.
  let name: String
  /// The level of the subjects: patient or series.
  let level: SubjectLevel
  /// The token that a row has when its parent is done.
  let mark: [UInt8]
  /// For a job that only data of format 1 need: the row that says that all subjects are done. New
  /// subjects then get no mark.
  var end: PlainRow?
  /// Drafts the rows for one subject, of which the draft has all objects.
  let fill: @Sendable (Subject, Draft) async throws -> Void
  /// The work on some subjects that needs commits of its own. It is done before their rows are
  /// drafted, and may be repeated.
  var prepare: (@Sendable ([Subject], ImageOwner) async throws -> Void)?

  /// All jobs of this version.
  static let all: [Backfill] = [PatientRegister.job, .attributes, .reports, .forms]

  static let subjectsAtOnce = 32
  /// The pauses between passes. Later passes repeat what has failed, and find the uploads that
  /// began at a lower level, and what a restore has brought back.
  private static let pauses = Backoff(first: .seconds(10), longest: .hours(1))

  func start(on workers: Workers, at owner: ImageOwner, if runsJobs: @escaping @Sendable () -> Bool)
  {
    var passes = 0
    workers.start(Worker(name, every: .seconds(2), priority: .utility)) {
      guard runsJobs() else { return .idle }
      do {
        try await owner.rows.requireLevel(.background())
        try await passUnlessEnded(at: owner)
        passes += 1
        return .after(Self.pauses.delay(afterFailures: passes))
      } catch let error as RPCError where error.reason == .levelTooLow {
        return .after(.seconds(5))
      } catch let error as RPCError where [.unavailable, .deadlineExceeded].contains(error.code) {
        // This worker need not report that the masters are unreachable.
        return .idle
      }
    }
  }

  /// Makes a pass, and ends a job that can end if no subject has failed. It reads the end each
  /// time, because a restore can take it back.
  func passUnlessEnded(at owner: ImageOwner) async throws {
    let draft = try Draft(at: owner, .background())
    if let end {
      try await draft.load(row: end.name)
      if draft[end.name].version > 0 { return }
    }
    guard try await pass(at: owner) == 0, let end else { return }
    let committer = Committer(.derive, at: owner, .background())
    try await committer.attempting { draft in
      try await draft.load([], .samples, typed: [end.name.id])
      if draft[end.name].version == 0 { draft[end.name] = end }
      try await committer.commit(draft)
    }
  }

  /// Fills in the rows of all subjects that lack them. Returns the number of subjects that have
  /// failed, for example because their files cannot be read now.
  @discardableResult
  func pass(at owner: ImageOwner) async throws -> Int {
    var request = ReadRowsRequest(selection: .unmarked(.init(level: level, token: mark)))
    var failed = 0
    repeat {
      let replies = try await owner.rows.collect(
        MasterCloudMethods.readRows, request, .background())
      let subjects = replies.flatMap(\.subjectIDs).compactMap { Subject($0) }
      for part in subjects.parts(of: Self.subjectsAtOnce) {
        failed += try await fill(part, at: owner)
      }
      let next = replies.last?.next ?? []
      request.id = request.id.lexicographicallyPrecedes(next) ? next : []
    } while !request.id.isEmpty
    return failed
  }

  /// Fills in the rows of these subjects in one commit. After a failure it halves the batch, so
  /// that one subject does not stop the others.
  func fill(_ subjects: [Subject], at owner: ImageOwner) async throws -> Int {
    do {
      try await prepare?(subjects, owner)
      let committer = Committer(.derive, at: owner, .background())
      try await committer.attempting { draft in
        try await draft.load(subjects.map(\.bytes), .objects)
        for subject in subjects where !draft.found.objects(of: subject).isEmpty {
          try await fill(subject, draft)
        }
        try await committer.commit(draft)
      }
      return 0
    } catch {
      try Task.checkCancellation()
      let half = subjects.count / 2
      if half > 0 {
        return try await fill(Array(subjects[..<half]), at: owner)
          + fill(Array(subjects[half...]), at: owner)
      }
      // Do not try all other subjects if the masters are unreachable.
      try await Draft(at: owner, .background()).load([subjects[0].bytes], .samples)
      owner.logger.warning(
        "rows not derived",
        metadata: ["job": "\(name)", "subject": "\(subjects[0].bytes.hex)", "error": "\(error)"])
      return 1
    }
  }
}
