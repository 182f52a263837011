import Base
import PictureReading
import Simulator
import Transport

/// One run of a daemon or a command. It is the clock and the threads of that program's runtime.
final class SimulatedProcess: Clock, LoopHost, ReaderHost, @unchecked Sendable {
  let host: Host
  let disk: SimulatedDisk
  private(set) var isAlive = true
  /// The bytes that the process has written to standard output and standard error.
  var output: [UInt8] = []
  var onEnd: (() -> Void)?
  /// The open files of SQLite.
  var databaseFiles: [DatabaseFile] = []

  private var descriptors: [Descriptor?] = []
  /// The blocking jobs that have not begun.
  private var waitingJobs: [@Sendable () -> Void] = []

  /// The date at which each simulation starts, 1 January 2030, in milliseconds since 1970.
  static let startMilliseconds: Int64 = 1_893_456_000_000

  init(on host: Host) {
    self.host = host
    disk = host.disk
    host.processes.append(self)
  }

  func start(_ main: @escaping @Sendable () async -> Void) {
    scheduler.post(in: self) { [self] in
      Task.detached { [self] in
        await Runtime(clock: self, disk: disk, threads: self).run {
          await main()
        }
        end()
      }
    }
  }

  func end() {
    guard isAlive else { return }
    isAlive = false
    host.processes.removeAll { $0 === self }
    for descriptor in descriptors { descriptor?.close() }
    if let onEnd { scheduler.post(in: nil, onEnd) }
  }

  // MARK: Descriptors

  subscript<Kind: Descriptor>(number: Int32, as kind: Kind.Type) -> Kind {
    guard let descriptor = descriptors[Int(number)] as? Kind else {
      preconditionFailure("\(host.name): the descriptor \(number) is no open \(kind)")
    }
    return descriptor
  }

  /// Registers a descriptor under the lowest free number, as Linux does, and returns that number.
  func open(_ descriptor: Descriptor) -> Int32 {
    let number = descriptors.firstIndex { $0 == nil } ?? descriptors.count
    if number == descriptors.count { descriptors.append(nil) }
    descriptors[number] = descriptor
    return Int32(number)
  }

  func close(_ number: Int32) { descriptors[Int(number)].take()?.close() }

  // MARK: Clock

  func monotonicNanoseconds() -> UInt64 { scheduler.now }

  func wallMilliseconds() -> UInt64 {
    UInt64(Self.startMilliseconds + host.clockErrorMilliseconds) + scheduler.now / 1_000_000
  }

  func sleep(for duration: Duration) async throws {
    await scheduler.sleep(for: duration)
    try Task.checkCancellation()
  }

  /// Returns at once. A job cannot be interrupted, so throttled work runs at full speed.
  func block(for duration: Duration) {}

  // MARK: Threads

  func run(_ job: @escaping @Sendable () -> Void) {
    waitingJobs.append(job)
    scheduler.post(afterNanoseconds: scheduler.random.next() % host.diskDelay, in: self) {
      self.runWaitingJob()
    }
  }

  /// Runs any blocking job that has not begun. Returns false if there is none.
  @discardableResult func runWaitingJob() -> Bool {
    guard !waitingJobs.isEmpty else { return false }
    let job = waitingJobs.remove(at: Random.number(0...waitingJobs.count - 1))
    job()
    return true
  }

  func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void) {
    scheduler.post(afterNanoseconds: delay.wholeNanoseconds, in: self, action)
  }

  func read(_ file: [UInt8], _ job: ReadJob) throws -> Reading { try PictureReader.read(file, job) }

  func adopt(_ loop: EventLoop, epoll: Int32) { self[epoll, as: Epoll.self].drive(loop) }
}
