import Base
import Enrollment
import Messages
import RPC
import SiteMessages

/// Uploads many files to an owner's daemon over one `Store` stream, and matches each answer to its
/// file. `Item` is any value by which the caller recognizes a file, such as its path.
package final class Upload<Item: Sendable>: Sendable {
  private struct State {
    var nextIndex: UInt32 = 0
    var unanswered: [UInt32: Item] = [:]
  }

  private let call: ClientCall<StoreHeader, StoreReply>
  private let state = Locked(State())

  /// Creates a client that uploads files to an owner's daemon.
  ///
  /// - Parameter call: an open call of that daemon's method `Store`, on which nothing has been
  ///   sent.
  package init(_ call: ClientCall<StoreHeader, StoreReply>) { self.call = call }

  /// The files that were passed to `send`, and for which the owner's daemon has not answered, in
  /// the order of sending. The daemon may have stored them anyway; sending them again does no harm.
  package var unanswered: [Item] {
    state.withLock { $0.unanswered }.sorted { $0.key < $1.key }.map(\.value)
  }

  /// Sends files to the owner's daemon and reads its answers at the same time. Returns when every
  /// file has its answer.
  ///
  /// - Parameters:
  ///   - sending: calls `send` for one file after the other. If it throws, the answers for the
  ///     earlier files are still read.
  ///   - answered: gets one answer at a time. A ZIP or similar archive gets an answer for each file
  ///     in it, with an `innerPath`, and then one for the archive itself.
  package func run(
    sending: () async throws -> Void,
    answered: @escaping @Sendable (Item, StoreReply) async throws -> Void
  ) async throws {
    async let reading = readAnswers(answered)
    var sendingError: (any Error)?
    do { try await sending() } catch { sendingError = error }
    // If the call has failed, the reader knows why.
    try? await call.finishSending()
    let readingError = await reading
    if let sendingError, (sendingError as? RPCError)?.code != .cancelled { throw sendingError }
    if let error = readingError ?? sendingError { throw error }
    let missing = state.withLock { $0.unanswered.count }
    guard missing == 0 else {
      throw RPCError(.internalError, "the owner has left files without an answer: \(missing)")
    }
  }

  /// Sends one file to the owner's daemon. After an error no further file can be sent.
  ///
  /// - Parameters:
  ///   - item: the value by which the caller recognizes the file when its answer arrives.
  ///   - header: the description of the file. Its `fileBytes` must be the file's size.
  ///   - piece: returns the next bytes of the file, at least one and at most `limit`.
  package func send(
    _ item: Item, _ header: StoreHeader, piece: (_ limit: Int) async throws -> [UInt8]
  ) async throws {
    state.withLock { state in
      state.unanswered[state.nextIndex] = item
      state.nextIndex += 1
    }
    try await call.send(header)
    var remaining = header.fileBytes
    while remaining > 0 {
      let bytes = try await piece(Int(min(remaining, 1 << 20)))
      guard !bytes.isEmpty, bytes.count <= remaining else {
        throw RPCError(.invalidArgument, "a file has changed its size while it was sent")
      }
      try await call.send(bulk: bytes)
      remaining -= UInt64(bytes.count)
    }
  }

  /// Sends one file from memory, and sets the size in its header.
  package func send(_ item: Item, _ header: StoreHeader, bytes: [UInt8]) async throws {
    var header = header
    header.fileBytes = UInt64(bytes.count)
    try await send(item, header) { _ in bytes }
  }

  private func readAnswers(
    _ answered: @Sendable (Item, StoreReply) async throws -> Void
  ) async -> (any Error)? {
    do {
      while let reply = try await call.receiveMessage() {
        let item = state.withLock { state in
          reply.innerPath.isEmpty
            ? state.unanswered.removeValue(forKey: reply.index) : state.unanswered[reply.index]
        }
        guard let item else {
          throw RPCError(.internalError, "the owner's answer \(reply.index) belongs to no file")
        }
        try await answered(item, reply)
      }
      return nil
    } catch {
      call.cancel()
      return error
    }
  }
}

/// What has become of a file that was sent to the owner. Every door reports by it.
package enum UploadVerdict: Sendable {
  case stored
  case alreadyStored
  /// The file was an archive or compressed. Each file in it has its own verdict.
  case unpacked
  /// The owner has left the file out on purpose. Sending it again does not help.
  case dropped(String)
  /// The file is no picture. That is a failure only if a person has named this file.
  case noPicture(RPCError)
  case failed(RPCError)

  /// Whether the archive has the file now.
  package var isKept: Bool {
    switch self {
    case .stored, .alreadyStored: true
    case .unpacked, .dropped, .noPicture, .failed: false
    }
  }
}

extension StoreReply {
  package var verdict: UploadVerdict {
    if let error = failure?.error {
      return error.reason == .noPicture ? .noPicture(error) : .failed(error)
    }
    if !dropped.isEmpty { return .dropped(dropped) }
    return unpacked ? .unpacked : existed ? .alreadyStored : .stored
  }
}

/// Storing files, and asking which are stored.
extension Site {
  /// Begins an upload.
  ///
  /// - Parameter sizes: the sizes of its files, or nil if they are still arriving.
  package func upload<Item>(sizes: [UInt64]? = nil) async throws -> Upload<Item> {
    // The owner refuses a person without the role before the body arrives.
    if isServer { _ = try await call(ImageOwnerMethods.checkFiles, CheckFilesRequest()) }
    // Count at least 128 KiB for each file, because a file also has a fixed cost.
    let bytes = sizes?.reduce(UInt64(0)) { $0.addingClamped(max($1, 128 << 10)) } ?? .max
    return Upload(
      try await open(ImageOwnerMethods.store, seconds: CallTimeouts.seconds(for: bytes)))
  }

  /// Returns a reply for each SHA-256. Its `existed` is false if the file must be sent.
  ///
  /// - Parameter noteTime: gets the time on the owner's clock when it has answered.
  package func storedFiles(withDigests digests: [[UInt8]], noteTime: (Timestamp) -> Void = { _ in })
    async throws -> [StoreReply]
  {
    var files: [StoreReply] = []
    for part in digests.calls() {
      let reply = try await call(ImageOwnerMethods.checkFiles, CheckFilesRequest(fileDigests: part))
      files += try Self.one(for: part, reply.files)
      if let time = Timestamp(nonzero: reply.timeMilliseconds) { noteTime(time) }
    }
    return files
  }

  /// Returns the states of DICOM instances by their UIDs.
  package func states(of instanceUIDs: [String]) async throws -> [String: InstanceState] {
    var states: [String: InstanceState] = [:]
    for part in instanceUIDs.calls() {
      let reply = try await call(
        ImageOwnerMethods.checkInstances, CheckInstancesRequest(instanceUids: part), seconds: 60)
      states.merge(zip(part, try Self.one(for: part, reply.instances))) { $1 }
    }
    return states
  }

  /// Compares up to 1000 studies of a PACS with the archive.
  package func compare(_ request: CompareStudiesRequest) async throws -> [StoredStudy] {
    if request.readsContent, let first = request.studies.first {
      // The owner waits for masters until the deadline, so a short question finds an outage first.
      _ = try await compare(CompareStudiesRequest(studies: [ListedStudy(studyUid: first.studyUid)]))
    }
    let reply = try await call(
      ImageOwnerMethods.compareStudies, request, seconds: request.readsContent ? 3000 : 60)
    return try Self.one(for: request.studies, reply.studies)
  }

  /// Tells the owner what a PACS still has of some studies. Returns the UIDs of those that this
  /// puts in doubt.
  package func doubtRefiled(among studies: [ListedStudy]) async throws -> [String] {
    let request = DoubtRefiledRequest(studies: studies)
    return try await call(ImageOwnerMethods.doubtRefiled, request, seconds: 300).studyUids
  }

  /// Returns the owner's answers for those of up to 1000 studies that an erasure keeps out.
  package func barred(among studies: [ListedStudy]) async throws -> [StoreReply] {
    let request = CheckBarredRequest(studies: studies)
    return try await call(ImageOwnerMethods.checkBarred, request, seconds: 60).studies
  }

  /// Asks the owner about a gateway's spool.
  package func ask(_ question: SpoolQuestion) async throws -> SpoolAnswer {
    try await call(ImageOwnerMethods.checkSpool, question, seconds: 60)
  }

  /// Returns how far the buckets lag. All that was stored longer ago survives the loss of the
  /// server that runs the slaves.
  package func bucketLag() async throws -> Duration {
    .milliseconds(try await call(ImageOwnerMethods.getBucketLag, Empty(), seconds: 60).milliseconds)
  }

  /// Returns the answers if there is one for each question.
  private static func one<Question, Answer>(for questions: [Question], _ answers: [Answer]) throws
    -> [Answer]
  {
    guard answers.count == questions.count else {
      throw RPCError(.internalError, "expected \(questions.count) results, got \(answers.count)")
    }
    return answers
  }
}
