import Base
import Cases
import Messages
import RPC
import SiteMessages
import Terminal

/// Uploads many files: hashes them, asks in batches which ones are stored already, and sends the
/// others in a few streams.
package struct Uploader<Target: UploadTarget>: Sendable {
  private let target: Target
  private let concurrency: Int
  private let retryWindow: Duration
  private let backoff: Backoff
  private let progress: @Sendable ((inout ProgressState) -> Void) -> Void
  private let verdict: @Sendable (UploadItem) throws -> FolderRule.Verdict

  private static var batchFiles: Int { 2048 }
  private static var batchBytes: UInt64 { 1 << 30 }

  /// Creates an uploader that sends files to `target`.
  ///
  /// - Parameters:
  ///   - target: the owner's daemon that stores the files.
  ///   - concurrency: the most streams that send at the same time; at least 1.
  ///   - retryWindow: how long a failing call is retried while none of its files gets an answer.
  ///   - backoff: the delays between retries.
  ///   - verdict: decides whether to store, unpack, skip or refuse a file.
  ///   - progress: gets a function, and must apply it to the caller's `ProgressState`.
  package init(
    target: Target, concurrency: Int, retryWindow: Duration = .seconds(10),
    backoff: Backoff = Backoff(first: .milliseconds(250), longest: .seconds(2)),
    verdict: @escaping @Sendable (UploadItem) throws -> FolderRule.Verdict = { try $0.verdict() },
    progress: @escaping @Sendable ((inout ProgressState) -> Void) -> Void = { _ in }
  ) {
    precondition(concurrency >= 1, "\(concurrency) streams at once")
    self.target = target
    self.concurrency = concurrency
    self.retryWindow = retryWindow
    self.backoff = backoff
    self.progress = progress
    self.verdict = verdict
  }

  /// Uploads the files, and returns their outcomes in the order of the items. A ZIP or similar
  /// archive has an outcome for each file in it. `onOutcome` gets each outcome as soon as it is
  /// known.
  ///
  /// Stops when the cluster becomes unavailable or the task is cancelled. The remaining files count
  /// as not tried, after a cancellation also those in transit.
  package func run(
    _ items: [UploadItem], onOutcome: @escaping @Sendable (UploadOutcome) -> Void = { _ in }
  ) async -> [UploadOutcome] {
    let ledger = UploadLedger(items, progress: progress, onOutcome: onOutcome)
    var storedPaths: [[UInt8]: String] = [:]
    for batch in Self.batches(items) {
      var waiting = await examine(batch, of: ledger)
      // A copy waits for the first file with its bytes, whose name may be refused.
      while !waiting.isEmpty, !ledger.isStopped {
        var digests: Set<[UInt8]> = []
        let firsts = waiting.filter {
          storedPaths[$0.digest] == nil && digests.insert($0.digest).inserted
        }
        await store(firsts, of: ledger)
        for (index, digest) in firsts {
          let outcomes = ledger.outcomes(of: index)
          if outcomes.contains(where: { $0.stored != nil }) {
            storedPaths[digest] = items[index].path
          }
        }
        for (index, digest) in waiting {
          if let path = storedPaths[digest] { ledger.finish(index, .duplicate(of: path)) }
        }
        waiting.removeAll { !ledger.outcomes(of: $0.index).isEmpty }
      }
    }
    for index in items.indices { ledger.finish(index, .notTried) }
    return items.indices.flatMap(ledger.outcomes)
  }

  /// Splits the items into batches. A batch ends at the end of a folder if possible, because the
  /// owner groups only the files of one stream into objects.
  static func batches(_ items: [UploadItem]) -> [Range<Int>] {
    var batches: [Range<Int>] = []
    var start = 0
    var bytes: UInt64 = 0
    for (index, item) in items.enumerated() {
      bytes += item.sizeBytes
      let fullness = max((index + 1 - start) / batchFiles, Int(bytes / batchBytes))
      guard
        index + 1 == items.count || fullness > 1
          || fullness == 1 && items[index + 1].path.parentFolder != item.path.parentFolder
      else { continue }
      batches.append(start..<index + 1)
      start = index + 1
      bytes = 0
    }
    return batches
  }

  private typealias Hashed = (index: Int, digest: [UInt8])

  /// Hashes and returns the files that may go to the owner. Records an outcome for the others.
  private func examine(_ batch: Range<Int>, of ledger: UploadLedger) async -> [Hashed] {
    var hashed: [Hashed] = []
    for index in batch where !ledger.isStopped {
      let item = ledger.items[index]
      do {
        let digest: [UInt8]? = try await blocking {
          switch try verdict(item) {
          case .store, .unpack: return try item.verifiedDigest()
          case .skip(let why): ledger.finish(index, item.skipped(why))
          case .refuse(let why, let advice): ledger.finish(index, item.refused(why, advice: advice))
          }
          return nil
        }
        if let digest { hashed.append((index, digest)) }
      } catch {
        ledger.finish(
          index, .failed(CommandFailure(error, during: "reading \(printable(item.path))")))
      }
    }
    return hashed
  }

  private func store(_ files: [Hashed], of ledger: UploadLedger) async {
    guard let first = files.first else { return }
    let replies: [StoreReply]
    do {
      let deadline = Instant.now + retryWindow
      replies = try await backoff.run {
        try await target.check(files.map(\.digest))
      } shouldRetry: {
        ($0 as? RPCError).map(RetryRules.isWorthRepeatingForPeople) == true
          && Instant.now < deadline
      }
    } catch {
      if Task.isCancelled { return }
      ledger.stop()
      return ledger.finish(
        first.index, .failed(CommandFailure(error, during: "checking which files are stored")))
    }
    var missing: [Int] = []
    for (file, reply) in zip(files, replies) {
      do {
        if reply.existed {
          ledger.finish(file.index, .alreadyStored(reply))
        } else {
          _ = try FileName.last(in: ledger.items[file.index].name)
          missing.append(file.index)
        }
      } catch { ledger.finish(file.index, ledger.items[file.index].failed(error)) }
    }
    await withDiscardingTaskGroup { group in
      for indices in streams(for: missing, of: ledger.items) {
        group.addTask { await send(UploadStream(indices, of: ledger)) }
      }
    }
  }

  /// Distributes files over the streams. The files of a folder share a stream, because they usually
  /// belong to one series.
  private func streams(for indices: [Int], of items: [UploadItem]) -> [[Int]] {
    var streams = [[Int]](repeating: [], count: concurrency)
    let folders = Dictionary(grouping: indices) { items[$0].path.parentFolder }
    for folder in folders.values.sorted(by: { $0[0] < $1[0] }) {
      let shortest = streams.indices.min { streams[$0].count < streams[$1].count } ?? 0
      streams[shortest] += folder
    }
    return streams.filter { !$0.isEmpty }
  }

  private func send(_ stream: UploadStream) async {
    var deadline: Instant?
    var remaining = stream.unanswered.count
    do {
      try await backoff.run {
        try await stream.attempt(target)
      } shouldRetry: { error in
        let before = exchange(&remaining, with: stream.unanswered.count)
        if remaining == 0 || Task.isCancelled { return false }
        // A file that cannot be read, or the timeout of a long stream, ends only its call.
        if remaining < before {
          deadline = nil
          return true
        }
        let end = deadline ?? .now + retryWindow
        deadline = end
        return (error as? RPCError).map(RetryRules.isTransient) == true && .now < end
      }
    } catch {
      if !Task.isCancelled, !stream.unanswered.isEmpty { stream.giveUp(error) }
    }
  }

}
