import Base
import CSystem
import Glibc

/// Several loops that are used in turn.
public final class EventLoopGroup: Sendable {
  public let loops: [EventLoop]
  private let next = Locked(0)

  /// How long a busy loop polls before its thread sleeps, in microseconds.
  ///
  /// This costs processor time only while calls follow each other that closely (`WaitPolicy`).
  public static let defaultBusyPollMicroseconds: UInt64 = 50

  /// - Parameters:
  ///   - count: threads; by default one for each processor.
  ///   - busyPollMicroseconds: 0 lets a thread sleep as soon as it is idle.
  public convenience init(
    count: Int = max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN))),
    busyPollMicroseconds: UInt64 = EventLoopGroup.defaultBusyPollMicroseconds
  ) {
    sfm_keep_freed_memory()
    let loops = (0..<count).map {
      EventLoop(name: "loop-\($0)", busyPollMicroseconds: busyPollMicroseconds)
    }
    self.init(loops: loops)
  }

  /// Uses the loops of a simulation.
  package init(loops: [EventLoop]) {
    self.loops = loops
  }

  deinit { for loop in loops { loop.stop() } }

  public func nextLoop() -> EventLoop {
    next.withLock { index in
      index = (index + 1) % loops.count
      return loops[index]
    }
  }
}
