import Base
import Simulator

/// A simulated machine with a disk, a date, and ports on the network.
final class Host: @unchecked Sendable {
  nonisolated(unsafe) private(set) static var all: [Host] = []

  let name: String
  /// The number of the host, from 1. It is the last part of the host's IP address.
  let number = Host.all.count + 1
  private(set) var disk = SimulatedDisk()
  private(set) var isOn = true
  var processes: [SimulatedProcess] = []
  var listeners: [UInt16: ListeningSocket] = [:]
  private var awaitedFlush: (number: Int, timer: Task<Void, Never>)?

  /// The amount by which this host's date is ahead; negative if the date is behind.
  var clockErrorMilliseconds: Int64 = 0
  /// The monotonic time, in nanoseconds, before which no job of this machine runs.
  var frozenUntil: UInt64 = 0
  /// The numbers of the hosts that get no packets from this one. Each fault adds its own entry.
  var blocked: [Int] = []
  /// The longest delay of a packet, in nanoseconds.
  var networkDelay = Host.usualDelay
  /// The longest delay of a blocking job, in nanoseconds.
  var diskDelay = Host.usualDelay
  var capacityBytes = Host.usualCapacity { didSet { disk.limitCapacity(capacityBytes) } }

  static let usualDelay: UInt64 = 400_000
  static let usualCapacity = 64 << 30

  init(_ name: String) {
    self.name = name
    disk.limitCapacity(capacityBytes)
    Self.all.append(self)
  }

  func reaches(_ other: Host) -> Bool { isOn && other.isOn && !blocked.contains(other.number) }

  /// Ends all processes, as SIGKILL does. Their peers notice it, and all their writes stay.
  func killProcesses() {
    for process in processes { process.end() }
    mount(disk.afterCrash(.keepAll, &scheduler.random))
  }

  /// Cuts the power: ends all processes without notice to their peers. Unflushed writes are lost or
  /// torn.
  func powerOff() {
    isOn = false
    for process in processes { process.end() }
    let model = Random.element([CrashModel.dropAll, .prefixTornAtByte, .anySectors])!
    mount(disk.afterCrash(model, &scheduler.random))
  }

  func powerOn() { isOn = true }

  /// Switches the host off if its disk lost power during the job that has just run, and ends
  /// `waitForFlushes` if enough flushes have happened.
  func finishJob() {
    if disk.isWithoutPower { powerOff() }
    guard let awaited = awaitedFlush, disk.synchronizations >= awaited.number else { return }
    awaitedFlush = nil
    scheduler.post(in: nil, awaited.timer.cancel)
  }

  /// Returns when the machine has flushed `count` more times, or after the limit.
  func waitForFlushes(_ count: Int, atMost limit: Duration) async {
    let timer = Task { await scheduler.sleep(for: limit) }
    awaitedFlush = (disk.synchronizations + count, timer)
    await timer.value
  }

  func replaceDisk() {
    powerOff()
    capacityBytes = Self.usualCapacity
    mount(SimulatedDisk())
    powerOn()
  }

  private func mount(_ new: SimulatedDisk) {
    disk = new
    disk.limitCapacity(capacityBytes)
  }

  /// Creates a file that is durable at once, with its folders.
  func put(_ bytes: [UInt8], at path: String) {
    _ = disk.createDirectory(path.parentFolder, mode: 0o700)
    disk.setContent(path, bytes)
  }

  /// Runs a program in a new process, and returns its result.
  ///
  /// - Throws: the program's error, or ``Killed``.
  func run<Value: Sendable>(
    _ program: @escaping @Sendable (SimulatedProcess) async throws -> Value
  ) async throws -> Value {
    guard isOn else { throw Killed() }
    let process = SimulatedProcess(on: self)
    let result = Locked<Result<Value, any Error>>(.failure(Killed()))
    await withUnsafeContinuation { (ended: UnsafeContinuation<Void, Never>) in
      process.onEnd = { ended.resume() }
      process.start {
        do {
          let value = try await program(process)
          if !process.disk.isWithoutPower { result.withLock { $0 = .success(value) } }
        } catch { result.withLock { $0 = .failure(error) } }
      }
    }
    return try result.withLock { $0 }.get()
  }

  struct Killed: Error {}
}
