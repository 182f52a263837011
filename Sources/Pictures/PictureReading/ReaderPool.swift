import Base
import Glibc
import ImageEncoder
import Imaging
import Logging
import Messages
import Monitoring
import Processes
import RPC
import Similarity
import SiteMessages

/// The readers of a daemon: confined processes that decode its files, and run the hash network and
/// the encoder (docs/design/site.md#the-confined-reader).
///
/// Each file starts in a queue for quick files, the quick lane. If it needs more time, its reader
/// pauses until a second queue, the slow lane, has a place. So expensive files wait only for each
/// other.
public final class ReaderPool: Sendable {
  /// The time limits of the confined readers, in seconds.
  public struct Limits: Sendable {
    /// The seconds of processor time after which the decoding of a file counts as slow. Only a few
    /// slow files are decoded at once, so that they do not delay others: the file's reader process
    /// pauses until it is its turn.
    public var quick = 0.2
    /// The most seconds of processor time for decoding a file of less than 256 KiB. A larger file
    /// gets a second more for each 256 KiB.
    public var small = 10.0
    /// The most seconds of processor time for the search for text in one frame.
    public var text = 120.0
    /// The seconds of wall time after which a reader that gets no processor time is ended.
    public var stalled = 30.0
    /// The seconds of wall time for which a file waits for a busy reader process to become free,
    /// before the pool uses a further process.
    public var reuse = 0.1

    public init() {}
  }

  /// The work of a reader. Readers for the encoder are large, so they are few and decode no files.
  /// Background readers decode files and run the encoder. The check of pixels has its own readers:
  /// it reads every file, and each replaced reader would load the encoder again. Those for text are
  /// `sfmedir-detector`.
  enum Duty {
    case files, encoder, background, heads, text
  }

  /// A process, and the queue that waits for it.
  final class Reader: @unchecked Sendable {
    let queue = BlockingQueue()
    let duty: Duty
    /// The process once it has started. Only the task that has taken the reader uses it.
    var process: ReaderProcess?
    /// The version of its encoder. It keeps the first one, because loading another takes seconds.
    var encoder: String?

    init(_ duty: Duty) { self.duty = duty }

    deinit {
      queue.submit { [process] in process?.stop() }
    }
  }

  /// The end of a reader without a reply.
  private struct Loss: Error {
    let cause: String
    /// Whether the file may have caused the end. That is not so after a kill by an operator.
    let isCrash: Bool

    /// The error if this is the second loss with a file.
    var second: RPCError {
      RPCError(
        .readerLost,
        "two readers were lost with this file (\(cause)); check the memory and the load of "
          + "the daemon's machine, and try again")
    }
  }

  private enum Event: String, CaseIterable {
    case crash, timeout, lost
  }

  public static let programName = "sfmedir-reader"
  public static var installedProgram: String { "\(ChildProcess.programFolder)/\(programName)" }
  static func detectorProgram(beside reader: String) -> String {
    "\(reader.parentFolder)/sfmedir-detector"
  }
  /// The most files that one reader gets. It bounds what a reader sees after a file has taken it
  /// over.
  static let filesPerReader = 1000
  private static let maximumVerdicts = 10_000

  package let program: String
  private let host = Runtime.current.threads as? any ReaderHost
  private let limits: Limits
  private let quickPlaces: Int
  private let quickLane: AdmissionGate
  /// The gate that admits enough files to keep all processors busy.
  private let usualReaders: AdmissionGate
  private let slowLane: AdmissionGate
  private let encoderLane: AdmissionGate
  private let logger: Logger
  private let idle = Locked<[Reader]>([])
  /// The remembered failures of files: by the size of the file, which saves hashing other files,
  /// and then by the digest of file and job.
  private let verdicts = Locked<[Int: [[UInt8]: Unreadable]]>([:])
  private let events = Locked<[Event: UInt64]>([:])

  public init(
    program: String = installedProgram, workers: Int, limits: Limits = Limits(), logger: Logger
  ) {
    self.program = program
    self.limits = limits
    self.logger = logger
    // With more places than processors, a small file does not wait for the start of a few bombs.
    quickPlaces = workers + 10
    quickLane = AdmissionGate(
      name: "files being decoded", places: quickPlaces, bytes: 1, queueLimit: 256 + 4 * workers)
    usualReaders = AdmissionGate(
      name: "usual readers", places: workers + 2, bytes: 1, queueLimit: quickPlaces)
    // One caller never gets all places of a gate.
    slowLane = AdmissionGate(
      name: "large files being decoded", places: min(workers, 4) + 1, bytes: 1,
      queueLimit: max(16, 8 * workers))
    encoderLane = AdmissionGate(
      name: "pictures being embedded", places: workers + 1, bytes: 1, queueLimit: 256 + 4 * workers)
  }

  /// Throws unless the installed reader starts and confines itself. Blocks.
  public static func check() throws {
    if Runtime.current.threads is any ReaderHost { return }
    do { _ = try ReaderProcess(program: installedProgram, stallSeconds: Limits().stalled) } catch {
      throw error as? RPCError ?? ReaderProcess.unusable("\(installedProgram) ends at its start")
    }
  }

  /// Starts `count` reader processes with the hash network `model`, and one more with `encoder`
  /// unless it is nil, so that the first files do not wait. A failure is reported later, with those
  /// files.
  public func prepare(_ count: Int, with model: HashModel, encoder: EncoderModel? = nil) async {
    guard host == nil else { return }
    for duty in repeatElement(Duty.files, count: count) + (encoder == nil ? [] : [.encoder]) {
      let reader = Reader(duty)
      let loaded: Void? = try? await run(on: reader) {
        try duty == .files ? $0.load(model) : $0.load(encoder)
      }
      guard loaded != nil else { return }
      if duty == .encoder { reader.encoder = encoder?.version }
      idle.withLock { $0.append(reader) }
    }
  }

  /// Runs a job on a file in a confined reader. A fault of the file is returned as the reading's
  /// `failure`; this throws only if the machine fails or is overloaded.
  ///
  /// - Parameters:
  ///   - caller: the member for whom the job runs, so that no member can occupy all readers; nil
  ///     for the daemon's own jobs.
  ///   - inBackground: whether to use a reader process of low priority. The job then takes no place
  ///     in the queues in which other files wait for a reader.
  public func read(
    _ file: [UInt8], _ job: ReadJob, for caller: Identity?, inBackground: Bool = false
  ) async throws -> Reading {
    guard job.takesAnyBytes || ImageFormat.sniffed(from: file) != nil else {
      return Reading(ofUnknown: file)
    }
    @Sendable func digest() -> [UInt8] { sha256(sha256(file) + job.request.encoded()) }
    if let known = verdicts.withLock({ $0[file.count] }),
      let verdict = known[try await compute(digest)]
    {
      return Reading(verdict)
    }
    let verdict: Unreadable
    do {
      do { return try await attempt(file, job, caller, inBackground, isFresh: false) } catch let
        loss as Loss
      {
        // An earlier file may have damaged the reader, or it was dead already.
        report(.lost, loss.cause, file, caller)
        return try await attempt(file, job, caller, inBackground, isFresh: true)
      }
    } catch ReaderProcess.Fault.tooSlow {
      verdict = .tooSlow(seconds: Int(allowedSeconds(file, job).rounded(.up)))
      report(.timeout, "\(verdict)", file, caller)
    } catch let loss as Loss {
      report(loss.isCrash ? .crash : .lost, loss.cause, file, caller)
      guard loss.isCrash else { throw loss.second }
      verdict = .crashed
    }
    let key = try await compute(digest)
    verdicts.withLock {
      if $0.values.reduce(0, { $0 + $1.count }) >= Self.maximumVerdicts { $0 = [:] }
      $0[file.count, default: [:]][key] = verdict
    }
    return Reading(verdict)
  }

  /// Runs the encoder on a picture's ``Reading/Picture/encoderInput`` in a confined reader. Returns
  /// nil if the encoder's outputs give no valid embedding.
  ///
  /// - Parameters:
  ///   - caller: the member for whom the job runs, so that no member can occupy all readers; nil
  ///     for the daemon's own jobs.
  ///   - inBackground: whether to use a reader process of low priority, outside the usual queue.
  public func encode(
    _ input: [UInt8], with encoder: EncoderModel, for caller: Identity?, inBackground: Bool = false
  ) async throws -> EncodedPicture? {
    let reading = try await read(input, ReadJob(encoder), for: caller, inBackground: inBackground)
    return EncodedPicture(tokens: reading.tokens, encoder.configuration)
  }

  /// Runs a check of pixels in a reader of low priority. Returns nil, or why the reader has ended
  /// with a file.
  ///
  /// - Parameters:
  ///   - restarts: a function that is called after the loss of a reader, and returns whether a new
  ///     one must begin the job again.
  ///   - receive: a function that gets each reply.
  func check(
    _ job: PixelJob, files: [[UInt8]], with detector: TextDetector?, restarts: () -> Bool,
    receive: @escaping @Sendable (PixelReply) throws -> Void
  ) async throws -> Unreadable? {
    var joined: [UInt8] = []
    joined.reserveCapacity(files.reduce(0) { $0 + $1.count })
    for file in files { joined += file }
    let bulk = joined
    guard host == nil else {
      try await blocking { try PixelWorker(finder: nil).answer(job, bulk: bulk, send: receive) }
      return nil
    }
    let largest = files.map(\.count).max() ?? 0
    let seconds = limits.small + Double(largest >> 18) + (detector == nil ? 0 : limits.text)
    var isFresh = false
    while true {
      let reader = takeReader(for: detector == nil ? .heads : .text, isFresh: isFresh)
      do {
        try await run(on: reader) { process in
          try process.load(detector)
          try process.check(job, bulk: bulk, allowing: seconds, receive: receive)
        }
        keep(reader)
        return nil
      } catch ReaderProcess.Fault.tooSlow {
        report(.timeout, "the check of its pixels takes too long", bulk, nil)
        return .tooSlow(seconds: Int(seconds.rounded(.up)))
      } catch let loss as Loss {
        report(isFresh && loss.isCrash ? .crash : .lost, loss.cause, bulk, nil)
        guard restarts() else { return .crashed }
        guard isFresh else {
          isFresh = true
          continue
        }
        guard loss.isCrash else { throw loss.second }
        return .crashed
      }
    }
  }

  public func collect(into page: inout MetricsPage) {
    for event in Event.allCases {
      page.counter(
        "sfmedir_reader_failures_total", "Readers that ended without a reply.",
        events.withLock { $0[event] ?? 0 }, [("cause", event.rawValue)])
    }
    let load = slowLane.load
    page.gauge(
      "sfmedir_reader_slow_files", "Files in the slow lane or waiting for it.",
      UInt64(load.places + load.waiting))
  }

  private func attempt(
    _ file: [UInt8], _ job: ReadJob, _ caller: Identity?, _ inBackground: Bool, isFresh: Bool
  ) async throws -> Reading {
    if let host { return try await blocking { try host.read(file, job) } }
    let duty: Duty = inBackground ? .background : job.encoder == nil ? .files : .encoder
    let place = try await [.files: quickLane, .encoder: encoderLane][duty]?.enter(for: caller)
    defer { place?.leave() }
    let turn = duty == .files ? try await waitForUsualReader() : nil
    defer { turn?.leave() }
    let reader = takeReader(for: duty, encoder: job.encoder?.version, isFresh: isFresh)
    let reading = try await run(on: reader) { [self] process in
      try process.load(job.model)
      try process.load(job.encoder)
      try process.send(job, file: file, allowing: allowedSeconds(file, job))
      var slowPlace: AdmissionPass?
      defer { slowPlace?.leave() }
      if let place, duty == .files, try !process.waitForReply(seconds: limits.quick) {
        place.leave()
        turn?.leave()
        slowPlace = try await process.paused { try await slowLane.enter(for: caller) }
      }
      return try process.receive(job)
    }
    keep(reader)
    return reading
  }

  private func takeReader(for duty: Duty, encoder: String? = nil, isFresh: Bool) -> Reader {
    let waiting = idle.withLock { idle in
      let usable = idle.indices.filter { !isFresh && idle[$0].duty == duty }
      let best =
        usable.last { encoder == nil || idle[$0].encoder == encoder }
        ?? usable.last { idle[$0].encoder == nil }
      return best.map { idle.remove(at: $0) }
    }
    let reader = waiting ?? Reader(duty)
    reader.encoder = encoder ?? reader.encoder
    return reader
  }

  /// Keeps a reader for later files, unless it has had enough of them.
  private func keep(_ reader: Reader) {
    guard reader.process?.files ?? .max < Self.filesPerReader else { return }
    idle.withLock { idle in
      let alike = idle.count { $0.duty == reader.duty && $0.encoder == reader.encoder }
      if alike < quickPlaces { idle.append(reader) }
    }
  }

  /// Waits until one of the usual readers is free, or returns nil after `limits.reuse`. The start
  /// of a reader costs as much as 20 small files.
  private func waitForUsualReader() async throws -> AdmissionPass? {
    try await withThrowingTaskGroup(of: AdmissionPass?.self) { [self] group in
      defer { group.cancelAll() }
      group.addTask { try await self.usualReaders.enter() }
      group.addTask {
        try await Runtime.clock.sleep(for: .seconds(self.limits.reuse))
        return nil
      }
      return try await group.next() ?? nil
    }
  }

  /// Runs `body` on the reader's queue. After an error, the reader has ended.
  private func run<Value: Sendable>(
    on reader: Reader, _ body: @Sendable (ReaderProcess) async throws -> Value
  ) async throws -> Value {
    try await reader.queue.host {
      let files = reader.process?.files ?? 0
      do {
        let path = reader.duty == .text ? Self.detectorProgram(beside: program) : program
        let process =
          try reader.process ?? ReaderProcess(program: path, stallSeconds: limits.stalled)
        if reader.process == nil, [.background, .heads, .text].contains(reader.duty) {
          process.lowerPriority(toNice: 15)
        }
        reader.process = process
        return try await body(process)
      } catch {
        let end = reader.process?.stop()
        let hasFile = reader.process?.files ?? 0 > files
        switch error {
        case ReaderProcess.Fault.tooSlow where hasFile: throw error
        case is ReaderProcess.Fault: throw Loss(cause: "it made no progress", isCrash: false)
        case ReaderSocket.Failure.malformed:
          throw Loss(cause: "its reply was not valid", isCrash: hasFile)
        case ReaderSocket.Failure.closed:
          let isKilled = [SIGKILL, SIGTERM, SIGINT, SIGHUP].contains { end == .signalled($0) }
          throw Loss(
            cause: end?.description ?? "it ended at its start", isCrash: hasFile && !isKilled)
        default: throw error
        }
      }
    }
  }

  /// Returns the processor time that a job may take: less than half of the time that clients wait
  /// for a file of this size. The networks' time is added, because a file does not choose them.
  private func allowedSeconds(_ file: [UInt8], _ job: ReadJob) -> Double {
    let networks = job.networkSeconds * Double(job.maximumFrames)
    return limits.small + Double(file.count >> 18) + 2 * networks
  }

  private func report(_ event: Event, _ cause: String, _ file: [UInt8], _ caller: Identity?) {
    events.withLock { $0[event, default: 0] += 1 }
    logger.warning(
      event == .lost ? "a reader was lost" : "a file cannot be read; it is not tried again",
      metadata: [
        "cause": "\(cause)", "file_bytes": "\(file.count)", "caller": "\(caller?.node ?? "")",
      ])
  }
}

/// The threads of a simulated machine, which also run the jobs of its confined readers.
package protocol ReaderHost: Threads {
  func read(_ file: [UInt8], _ job: ReadJob) throws -> Reading
}
