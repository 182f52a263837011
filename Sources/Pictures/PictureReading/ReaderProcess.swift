import Base
import Glibc
import ImageEncoder
import Messages
import Processes
import RPC
import Similarity
import SiteMessages

/// The child process `sfmedir-reader`. Its methods block, and one task uses it at a time.
final class ReaderProcess: @unchecked Sendable {
  /// Why a reader must be ended.
  enum Fault: Error {
    case tooSlow
    /// The reader gets almost no processor time.
    case stalled
  }

  /// The number of files that it has received.
  private(set) var files = 0
  private let child: ChildProcess
  private let descriptor: Int32
  private var processorClock = clockid_t()
  /// The versions of its model and its encoder.
  private var model: String?
  private var encoder: String?
  private var detector: String?
  private var end: ChildProcess.End?
  /// The clocks at the start of the present request, in seconds.
  private var start = (wall: 0.0, processor: 0.0)
  private var allowedSeconds = 0.0
  private let stallSeconds: Double

  /// The processor time for the start, and for loading each model.
  private static let setUpSeconds = 60.0

  /// Starts a reader, and returns when it is confined. The reader ends with the calling thread.
  init(program: String, stallSeconds: Double) throws {
    self.stallSeconds = stallSeconds
    do { (child, descriptor) = try ChildProcess.confined(program) } catch {
      throw Self.unusable("\(error); install it beside the daemon")
    }
    clock_getcpuclockid(child.pid, &processorClock)
    // Many busy readers must not delay the daemons on their machine.
    lowerPriority(toNice: 5)
    // The limits are checked after each timeout.
    var timeout = timeval(tv_sec: 0, tv_usec: 50_000)
    var bufferBytes = Int32(1 << 20)
    for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
      setsockopt(descriptor, SOL_SOCKET, option, &timeout, socklen_t(MemoryLayout<timeval>.size))
    }
    setsockopt(descriptor, SOL_SOCKET, SO_SNDBUF, &bufferBytes, 4)
    begin(allowing: Self.setUpSeconds)
    try expectSuccess()
  }

  deinit {
    stop()
    close(descriptor)
  }

  static func unusable(_ reason: String) -> RPCError {
    RPCError(.noReader, "sfmedir-reader does not work: \(reason)")
  }

  /// Kills the process unless it has ended already.
  @discardableResult func stop() -> ChildProcess.End {
    if let end { return end }
    kill(child.pid, SIGKILL)
    let end = child.wait()
    self.end = end
    return end
  }

  /// Lowers the reader's priority. A process cannot get its priority back.
  func lowerPriority(toNice nice: Int32) {
    setpriority(__priority_which_t(PRIO_PROCESS.rawValue), id_t(child.pid), nice)
  }

  /// Sends the model unless the reader has it.
  func load(_ wanted: HashModel?) throws {
    guard let wanted, wanted.version != model else { return }
    begin(allowing: Self.setUpSeconds)
    try socket.send(ReaderRequest(), bulk: wanted.file)
    try expectSuccess()
    model = wanted.version
  }

  func load(_ wanted: EncoderModel?) throws {
    guard let wanted, wanted.version != encoder else { return }
    begin(allowing: Self.setUpSeconds)
    try socket.send(ReaderRequest(encoder: wanted.version), bulk: wanted.file)
    try expectSuccess()
    encoder = wanted.version
  }

  func load(_ wanted: TextDetector?) throws {
    guard let wanted, wanted.version != detector else { return }
    begin(allowing: Self.setUpSeconds)
    let parts = wanted.files.map { PixelPart(sizeBytes: UInt32($0.count)) }
    try socket.send(
      ReaderRequest(pixels: PixelJob(task: .load, parts: parts)),
      bulk: wanted.files.reduce(into: [], +=))
    let (reply, _): (PixelReply, [UInt8]) = try socket.receive(maximumBulkBytes: 0)
    guard reply.failure.isEmpty else {
      throw RPCError(.noModel, ReaderReply(failure: reply.failure).failureText)
    }
    detector = wanted.version
  }

  /// Runs a check of pixels, with `seconds` of processor time for each frame.
  func check(
    _ job: PixelJob, bulk: [UInt8], allowing seconds: Double, receive: (PixelReply) throws -> Void
  ) throws {
    files += job.parts.count
    begin(allowing: seconds)
    try socket.send(ReaderRequest(pixels: job), bulk: bulk)
    while true {
      let (reply, _): (PixelReply, [UInt8]) = try socket.receive(maximumBulkBytes: 0)
      try receive(reply)
      if reply.isLast { return }
      try Task.checkCancellation()
      begin(allowing: seconds)
    }
  }

  func beginFile(allowing seconds: Double) {
    files += 1
    begin(allowing: seconds)
  }

  func send(_ job: ReadJob, file: [UInt8], allowing seconds: Double) throws {
    beginFile(allowing: seconds)
    try socket.send(job.request, bulk: file)
  }

  /// Waits for the reply to begin. Returns false if it has not begun within this processor time.
  func waitForReply(seconds: Double) throws -> Bool {
    while !socket.isReadable {
      try checkLimits()
      // A reader that gets no processor time must not keep its place either.
      if max(used.processor, used.wall / 20) > seconds { return false }
    }
    return true
  }

  func receive(_ job: ReadJob) throws -> Reading {
    let (reply, bulk): (ReaderReply, [UInt8]) = try socket.receive(
      maximumBulkBytes: job.maximumBulkBytes)
    return try Reading(reply, bulk: bulk, of: job)
  }

  /// Stops the process while `body` runs. That time does not count.
  func paused<Value>(during body: () async throws -> Value) async throws -> Value {
    let before = now.wall
    kill(child.pid, SIGSTOP)
    let value = try await body()
    kill(child.pid, SIGCONT)
    start.wall += now.wall - before
    return value
  }

  var socket: ReaderSocket {
    ReaderSocket(descriptor: descriptor, whileWaiting: checkLimits)
  }

  private func expectSuccess() throws {
    let (reply, _): (ReaderReply, [UInt8]) = try socket.receive(maximumBulkBytes: 0)
    guard reply.failure.isEmpty else { throw Self.unusable(reply.failureText) }
  }

  private func begin(allowing seconds: Double) {
    start = now
    allowedSeconds = seconds
  }

  func checkLimits() throws {
    try Task.checkCancellation()
    let used = used
    if used.processor > allowedSeconds { throw Fault.tooSlow }
    // The deadline grows with the work, so a busy machine does not end an honest file.
    if used.wall > stallSeconds + 100 * used.processor { throw Fault.stalled }
  }

  private var used: (wall: Double, processor: Double) {
    let now = now
    return (now.wall - start.wall, max(0, now.processor - start.processor))
  }

  private var now: (wall: Double, processor: Double) {
    var time = timespec()
    clock_gettime(processorClock, &time)
    return (
      Double(SystemClock().monotonicNanoseconds()) / 1e9,
      Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    )
  }
}
