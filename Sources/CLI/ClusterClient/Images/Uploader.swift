import Base
import ImagePipeline
import Messages
import RPC
import Terminal

package struct UploadOutcome: Sendable {
  package enum Result: Sendable {
    case stored(StoreImageReply)
    case alreadyStored(fileID: [UInt8])
    /// Another file of this upload with the same bytes is stored.
    case duplicate(of: String)
    /// A file in a folder with another format, such as a program or a DICOMDIR.
    case notAnImage(String)
    case failed(CommandFailure)
    /// The upload stopped before this file.
    case notTried
  }
  package let item: UploadItem
  package let result: Result
}

extension UploadOutcome.Result {
  fileprivate var isStored: Bool {
    switch self {
    case .stored, .alreadyStored: true
    case .duplicate, .notAnImage, .failed, .notTried: false
    }
  }
}

/// Uploads many files: hashes them, asks in batches which ones are stored already, and sends the
/// others concurrently.
///
/// The owner's daemon retries calls that masters and slaves refuse. This type retries only if no
/// daemon answered.
package struct Uploader<Target: UploadTarget>: Sendable {
  package let target: Target
  package let concurrency: Int
  package let labels: [Label]
  let attempts: Int
  let backoff: Backoff
  let progress: @Sendable ((inout ProgressState) -> Void) -> Void
  let verdict: @Sendable (UploadItem) throws -> FolderRule.Verdict

  static var batchFiles: Int { 2048 }
  static var batchBytes: UInt64 { 1 << 30 }
  static var defaultBackoff: Backoff { Backoff(first: .milliseconds(500), longest: .seconds(4)) }

  package init(
    target: Target, concurrency: Int, labels: [Label] = [],
    attempts: Int = 5, backoff: Backoff = defaultBackoff,
    verdict: @escaping @Sendable (UploadItem) throws -> FolderRule.Verdict = { try $0.verdict() },
    progress: @escaping @Sendable ((inout ProgressState) -> Void) -> Void = { _ in }
  ) {
    precondition(concurrency >= 1, "\(concurrency) uploads at once")
    self.target = target
    self.concurrency = concurrency
    self.labels = labels
    self.attempts = attempts
    self.backoff = backoff
    self.progress = progress
    self.verdict = verdict
  }

  /// Returns one outcome for each item, in order. `onOutcome` gets each outcome as soon as it is
  /// known.
  ///
  /// Stops when the owner becomes unreachable; the remaining files are not tried.
  package func run(
    _ items: [UploadItem], onOutcome: @Sendable (UploadOutcome) -> Void = { _ in }
  ) async -> [UploadOutcome] {
    progress { state in
      state.filesTotal = items.count
      state.bytesTotal = items.reduce(0) { $0 + $1.sizeBytes }
    }
    var outcomes: [UploadOutcome] = []
    outcomes.reserveCapacity(items.count)
    var seen: [[UInt8]: String] = [:]
    var stopped = false
    for batch in Self.batches(items) {
      let results: [UploadOutcome.Result]
      if stopped || Task.isCancelled {
        results = batch.map { _ in .notTried }
      } else {
        (results, stopped) = await run(batch: batch, seen: &seen, onOutcome)
      }
      for (item, result) in zip(batch, results) {
        let outcome = UploadOutcome(item: item, result: result)
        if case .notTried = result { onOutcome(outcome) }
        outcomes.append(outcome)
      }
    }
    return outcomes
  }

  package static func batches(_ items: [UploadItem]) -> [[UploadItem]] {
    var batches: [[UploadItem]] = []
    var batch: [UploadItem] = []
    var bytes: UInt64 = 0
    for item in items {
      if !batch.isEmpty, batch.count == batchFiles || bytes + item.sizeBytes > batchBytes {
        batches.append(batch)
        batch = []
        bytes = 0
      }
      batch.append(item)
      bytes += item.sizeBytes
    }
    if !batch.isEmpty { batches.append(batch) }
    return batches
  }

  /// The state of a batch. Files are identified by their index.
  private struct Batch {
    var items: [UploadItem]
    var results: [UploadOutcome.Result]
    /// For each file, others with the same bytes. They are sent if the first is refused, for
    /// example because of its name.
    var copies: [Int: [Int]] = [:]
    var digests: [Int: [UInt8]] = [:]
  }

  private func run(
    batch items: [UploadItem], seen: inout [[UInt8]: String],
    _ onOutcome: @Sendable (UploadOutcome) -> Void
  ) async -> (results: [UploadOutcome.Result], stopped: Bool) {
    var batch = Batch(items: items, results: .init(repeating: .notTried, count: items.count))
    func finish(_ index: Int, _ result: UploadOutcome.Result, sent: UInt64 = 0) {
      batch.results[index] = result
      count(result, items[index], sent: sent)
      onOutcome(UploadOutcome(item: items[index], result: result))
      guard let digest = batch.digests[index], result.isStored else { return }
      seen[digest] = items[index].path
      for copy in batch.copies.removeValue(forKey: index) ?? [] {
        finish(copy, .duplicate(of: items[index].path))
      }
    }
    var firsts: [[UInt8]: Int] = [:]
    var pending: [Int] = []
    for (index, item) in items.enumerated() {
      if Task.isCancelled { return (batch.results, true) }
      do {
        let (refusal, digest) = try await blocking { try examine(item) }
        if let refusal {
          finish(index, refusal)
          continue
        }
        if let first = seen[digest] {
          finish(index, .duplicate(of: first))
        } else if let first = firsts[digest] {
          batch.copies[first, default: []].append(index)
        } else {
          firsts[digest] = index
          batch.digests[index] = digest
          pending.append(index)
        }
      } catch {
        finish(index, .failed(CommandFailure(error, during: "reading \(printable(item.path))")))
      }
    }
    let stored: [[UInt8]?]
    do {
      let digests = pending.compactMap { batch.digests[$0] }
      stored = try await retrying { try await target.check(digests) }
    } catch {
      let failure = CommandFailure(error, during: "checking which files are stored")
      for index in pending { finish(index, .failed(failure)) }
      return (batch.results, true)
    }
    for case (let index, let id?) in zip(pending, stored) {
      finish(index, .alreadyStored(fileID: id))
    }
    var missing = zip(pending, stored).filter { $1 == nil }.map(\.0)
    await sendSeries(among: missing, of: items) {
      finish($0, .stored($1), sent: items[$0].sizeBytes)
    }
    missing.removeAll { batch.results[$0].isStored }
    let stopped = await send(missing, of: items) { index, result, sent in
      finish(index, result, sent: sent)
      guard !result.isStored, let copies = batch.copies.removeValue(forKey: index),
        let next = copies.first
      else { return nil }
      batch.copies[next] = Array(copies.dropFirst())
      batch.digests[next] = batch.digests[index]
      return next
    }
    return (batch.results, stopped)
  }

  /// The result of a file that is not sent, or else its SHA-256.
  private func examine(_ item: UploadItem) throws -> (UploadOutcome.Result?, digest: [UInt8]) {
    switch try verdict(item) {
    case .store: (nil, try Runtime.disk.digest(of: item.path).digest)
    case .skip(let why): (Self.notAnImage(item, why), [])
    case .refuse(let why, let advice): (Self.refusal(of: item, why, advice: advice), [])
    }
  }

  private static func notAnImage(_ item: UploadItem, _ why: String) -> UploadOutcome.Result {
    item.isNamed ? refusal(of: item, why, advice: FolderRule.advice) : .notAnImage(why)
  }

  private static func refusal(of item: UploadItem, _ why: String, advice: String)
    -> UploadOutcome.Result
  {
    .failed(.notAnImage(item.path, why, advice: "it was not stored; \(advice)"))
  }

  /// Stores slices together. If that fails, each is sent alone and gets its own error.
  private func sendSeries(
    among indices: [Int], of batch: [UploadItem], _ finish: (Int, StoreImageReply) -> Void
  ) async {
    var waiting = await blocking { SeriesGroups.find(among: indices, of: batch)[...] }
    await withTaskGroup(of: [(Int, StoreImageReply)]?.self) { group in
      func sendNext() {
        guard !Task.isCancelled, let series = waiting.popFirst() else { return }
        group.addTask { await send(series: series, of: batch) }
      }
      // Each takes the owner's memory for a whole pack.
      for _ in 0..<min(2, concurrency) { sendNext() }
      for await replies in group {
        if replies == nil { waiting = [] }
        for (index, reply) in replies ?? [] { finish(index, reply) }
        sendNext()
      }
    }
  }

  /// Nil if no daemon has answered.
  private func send(series: [Int], of batch: [UploadItem]) async -> [(Int, StoreImageReply)]? {
    let sent = Locked<UInt64>(0)
    func keepProgress(of bytes: UInt64) {
      let earlier = sent.withLock { exchange(&$0, with: bytes) }
      progress { $0.bytesDone = $0.bytesDone - min($0.bytesDone, earlier) + bytes }
    }
    do {
      let replies = try await retrying {
        keepProgress(of: 0)
        return try await target.store(series: series.map { batch[$0] }, labels: labels) { count in
          sent.withLock { $0 += UInt64(count) }
          progress { $0.bytesDone += UInt64(count) }
        }
      }
      let stored = series.enumerated().compactMap { place, index in
        replies[place].map { (index, $0) }
      }
      keepProgress(of: stored.reduce(0) { $0 + batch[$1.0].sizeBytes })
      return stored
    } catch {
      keepProgress(of: 0)
      return CommandFailure(error, during: "storing a series").status == .unavailable ? nil : []
    }
  }

  /// - Parameter finish: Gets the result for a file, and may return another file to send instead.
  /// - Returns: Whether the owner became unreachable.
  private func send(
    _ indices: [Int], of batch: [UploadItem],
    _ finish: (Int, UploadOutcome.Result, UInt64) -> Int?
  ) async -> Bool {
    var stopped = false
    await withTaskGroup(of: (Int, UploadOutcome.Result, UInt64).self) { group in
      var waiting = indices
      waiting.reverse()
      var running = 0
      while running > 0 || (!waiting.isEmpty && !stopped) {
        while running < concurrency, !stopped, let index = waiting.popLast() {
          let item = batch[index]
          group.addTask {
            let (result, sent) = await send(item)
            return (index, result, sent)
          }
          running += 1
        }
        guard let (index, result, sent) = await group.next() else { break }
        running -= 1
        if case .failed(let failure) = result, failure.status == .unavailable { stopped = true }
        if Task.isCancelled { stopped = true }
        if let next = finish(index, result, sent) { waiting.append(next) }
      }
    }
    return stopped
  }

  private func send(_ item: UploadItem) async -> (UploadOutcome.Result, sent: UInt64) {
    let sent = Locked<UInt64>(0)
    do {
      // Check the name first: the owner checks it only after it has received the whole file.
      _ = try FileName.last(in: item.path)
      let reply = try await retrying {
        // A retry sends the file from the start.
        let earlier = sent.withLock { sent in
          defer { sent = 0 }
          return sent
        }
        progress { $0.bytesDone -= min($0.bytesDone, earlier) }
        return try await target.store(item, labels: labels) { count in
          sent.withLock { $0 += UInt64(count) }
          progress { $0.bytesDone += UInt64(count) }
        }
      }
      return (.stored(reply), sent.withLock { $0 })
    } catch {
      var failure = CommandFailure(error, during: "storing \(printable(item.path))")
      if failure.isNoImage {
        return (
          Self.notAnImage(item, "the file contains no picture"),
          sent.withLock { $0 }
        )
      }
      if failure.isUndecodableImage {
        failure.advice = "it was not stored; \(FolderRule.advice)"
      }
      return (.failed(failure), sent.withLock { $0 })
    }
  }

  private func retrying<Value>(_ body: () async throws -> Value) async throws -> Value {
    var failures = 0
    return try await backoff.run(body) { error in
      failures += 1
      return failures < attempts
        && (error as? RPCError).map(RetryRules.isWorthRepeatingForPeople) == true
    }
  }

  private func count(_ result: UploadOutcome.Result, _ item: UploadItem, sent: UInt64) {
    progress { state in
      state.filesDone += 1
      if case .failed = result { state.filesFailed += 1 }
      // Count files that are not sent as done, so that the bar reaches 100%.
      state.bytesDone += item.sizeBytes > sent ? item.sizeBytes - sent : 0
    }
  }
}
