import Base
import ImagePipeline
import Inference
import Messages
import RPC

/// Makes the marked slices of a series searchable, its middle one, and those that replace removed
/// ones, however its files were grouped into objects (docs/design/geometry.md).
///
/// The masters cannot know which series need this. So each has an empty file in a folder, from
/// before its change until its slices are done, and a restarted daemon continues with these.
struct FurtherSlices: Sendable {
  private struct Work {
    var failures = 0
    /// Whether the embeddings may be wrong even if no descriptor is missing.
    var choosesAgain: Bool
    var awaitsServer = false
  }

  private struct State {
    var waiting: [SeriesID: Work] = [:]
    /// The number of commits in flight for each series.
    var changing: [SeriesID: Int] = [:]
    var hasReadFolder = false
  }

  private let state = Locked(State())
  private let folder: String?
  /// Orders the creation and the removal of files.
  private let files = Locked(())

  private static let maximumWaiting = 100_000
  private static let maximumAttempts = 5
  /// The attempts while masters or slaves are unreachable, which is no fault of the series.
  private static let attemptsInOutage = 1000

  init(folder: String?) { self.folder = folder }

  /// Runs a commit after which the slices of these series must be looked at. That holds after an
  /// error too, because the commit may have succeeded.
  ///
  /// - Parameter choosesAgain: whether the commit can change the choice among described slices.
  func changing<Value>(
    _ series: Set<SeriesID>, choosesAgain: Bool = false, at owner: ImageOwner,
    by commit: () async throws -> Value
  ) async rethrows -> Value {
    let noted = state.withLock { state in
      guard state.waiting.count < Self.maximumWaiting else { return Set<SeriesID>() }
      for one in series { state.changing[one, default: 0] += 1 }
      return series
    }
    if noted.isEmpty { return try await commit() }
    defer {
      state.withLock { state in
        for one in noted {
          state.changing[one] = state.changing[one].flatMap { $0 > 1 ? $0 - 1 : nil }
          let earlier = state.waiting[one]?.choosesAgain == true
          state.waiting[one] = Work(choosesAgain: choosesAgain || earlier)
        }
      }
      owner.newObjects.signal()
    }
    await save(noted)
    return try await commit()
  }

  /// Creates the files of these series. It ignores errors: a full disk must not stop the commit.
  private func save(_ series: Set<SeriesID>) async {
    guard let folder else { return }
    await blocking {
      files.withLock { _ in
        _ = try? Runtime.disk.createDirectory(folder, mode: 0o700)
        for one in series {
          _ = try? Runtime.disk.open("\(folder)/\(one.bytes.hex)", mode: .createNew)
        }
      }
    }
  }

  /// Removes the file of a series, unless the series has changed again.
  private func forget(_ series: SeriesID) async {
    guard let folder else { return }
    await blocking {
      files.withLock { _ in
        guard state.withLock({ $0.waiting[series] == nil && $0.changing[series] == nil }) else {
          return
        }
        try? Runtime.disk.remove("\(folder)/\(series.bytes.hex)")
      }
    }
  }

  private func readFolder() async {
    guard let folder, !state.withLock({ exchange(&$0.hasReadFolder, with: true) }) else { return }
    let names = await blocking { (try? Runtime.disk.listDirectory(folder)) ?? [] }
    let found = names.compactMap { [UInt8](hex: $0).flatMap { SeriesID($0) } }
    state.withLock { for series in found { $0.waiting[series] = Work(choosesAgain: true) } }
  }

  /// Tries once to describe the missing slices of each waiting series. Until that succeeds,
  /// searches find a series by its other slices.
  func describe(at owner: ImageOwner) async throws {
    await readFolder()
    for series in state.withLock({ Array($0.waiting.keys) }) {
      // A retry waits until the inference server works again.
      let hasServers = owner.models.encoders.problem.isEmpty
      let taken = state.withLock {
        hasServers || $0.waiting[series]?.awaitsServer == false
          ? $0.waiting.removeValue(forKey: series) : nil
      }
      guard var work = taken else { continue }
      do { try await describe(series, at: owner, choosesAgain: work.choosesAgain) } catch {
        try Task.checkCancellation()
        work.choosesAgain = true
        work.awaitsServer = error is InferenceError
        if !work.awaitsServer { work.failures += 1 }
        let isOutage = RPCError(answering: error).code == .unavailable
        if work.failures < (isOutage ? Self.attemptsInOutage : Self.maximumAttempts) {
          state.withLock { [work] in $0.waiting[series] = work }
          continue
        }
        owner.logger.warning(
          "a slice of a series cannot be made searchable",
          metadata: ["series": "\(series)", "reason": "\(error)"])
      }
      await forget(series)
    }
  }

  private func describe(_ series: SeriesID, at owner: ImageOwner, choosesAgain: Bool) async throws {
    var objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    var hasChanged = choosesAgain
    for _ in 0...KeySlices.maximum {
      guard let (object, index) = KeySlices.undescribed(among: objects) else { break }
      try await owner.yieldToUploads()
      let change = try await owner.coder(of: object)
        .describing(index, by: owner.models.model, keys: owner.keys.ring)
      guard try await owner.setCodes([change]) > 0 else {
        throw RPCError(
          .aborted, "its object has changed, is full, or has the codes of another model")
      }
      hasChanged = true
      objects = try await owner.searchableObjects(of: series, withAllFiles: true)
    }
    guard hasChanged || objects.contains(where: { !KeySlices.marked(in: $0).isEmpty }) else {
      return
    }
    // The series may have left the backlog of embeddings already.
    _ = try await EmbeddingPass(owner: owner).run(objects.prefix(1).map(\.record))
    for object in objects {
      if let problem = owner.models.encoders.encoder(for: object)?.problem { throw problem }
    }
  }
}

extension Draft {
  /// Returns the series whose key slices these rows can change: by a box, or by removing or
  /// restoring some files.
  func seriesWithOtherSlices(after rows: [PlainRow]) -> Set<SeriesID> {
    let changing = rows.filter { row in
      row.content.labels.contains { $0.box != nil }
        || row.name.kind == .object && row.facts.removed != before(row.name).facts.removed
    }
    return Set(changing.compactMap { SeriesID($0.facts.parent) })
  }
}
