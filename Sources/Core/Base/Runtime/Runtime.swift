/// The clock, disk, random bytes and threads that a node uses, which tests and simulations can
/// replace (`docs/design/rpc.md#the-runtime`).
///
/// A runtime is passed in once, with ``run(_:)``. All tasks, blocking jobs and event loops that
/// start from there inherit it, so nodes in one process can each have their own. Programs pass
/// none, and get the machine's.
public final class Runtime: Sendable {
  private let clock: any Clock
  private let bootClock: any Clock
  private let disk: any Disk
  private let entropy: any Entropy
  package let threads: any Threads
  /// The queue of ``blocking(_:)``.
  let sharedQueue: BlockingQueue

  private static let system = Runtime()
  @TaskLocal private static var passed: Runtime?

  /// Creates a runtime. For each part that is left out, it uses the machine's own.
  public init(
    clock: (any Clock)? = nil, disk: any Disk = SystemDisk(),
    entropy: any Entropy = SystemEntropy(), threads: any Threads = SystemThreads.shared
  ) {
    self.clock = clock ?? SystemClock()
    bootClock = clock ?? BootClock()
    self.disk = disk
    self.entropy = entropy
    self.threads = threads
    sharedQueue = BlockingQueue(width: 128, threads: threads)
  }

  /// The clock, disk, random bytes and threads that the calling code must use. They are the
  /// machine's own, unless a test or a simulation has replaced them with ``run(_:)``.
  public static var current: Runtime { passed ?? system }

  public static var clock: any Clock { current.clock }
  /// A monotonic clock that continues while the machine is suspended. Raft uses it, so that a
  /// leader notices after a suspension that its lease has expired.
  public static var bootClock: any Clock { current.bootClock }
  public static var disk: any Disk { current.disk }
  public static var entropy: any Entropy { current.entropy }

  /// A generator that draws from the current runtime's entropy, for calls such as
  /// `list.shuffled(using: &Runtime.random)`.
  public static var random: EntropyGenerator {
    get { EntropyGenerator(entropy: entropy) }
    // The state is in the entropy, so there is nothing to store.
    set {}
  }

  /// Runs `body` with this runtime as ``current``.
  public func run<Value>(_ body: () throws -> Value) rethrows -> Value {
    // A binding would be copied into each new task, which daemons need not pay for.
    self === Self.current ? try body() : try Self.$passed.withValue(self, operation: body)
  }

  /// Runs asynchronous code with this runtime as ``current``.
  public func run<Value>(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> Value
  ) async rethrows -> Value {
    try await Self.$passed.withValue(self, operation: body, isolation: isolation)
  }
}
