import Base
import CSystem
import Glibc

/// A set of event loops, which are handed out in turn.
public final class EventLoopGroup: Sendable {
  public let loops: [EventLoop]
  private let next = Locked(0)
  /// The group that stops the loops, or nil if this one does.
  private let owner: EventLoopGroup?

  /// The default time for which the thread of a busy event loop polls for new events before it
  /// sleeps, in microseconds.
  ///
  /// A loop polls only while the average gap between its events is at most this time
  /// (`WaitPolicy`), so an idle loop uses no processor time.
  public static let defaultBusyPollMicroseconds: UInt64 = 50

  /// Creates event loops and starts their threads.
  ///
  /// - Parameters:
  ///   - count: the number of loops; by default one for each processor.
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

  /// Creates a group from existing event loops, such as those of a simulation.
  package init(loops: [EventLoop], owner: EventLoopGroup? = nil) {
    self.loops = loops
    self.owner = owner
  }

  deinit { for loop in loops where owner == nil { loop.stop() } }

  /// A group with only the first loop. Connections and timers that share it wake no other thread.
  public var first: EventLoopGroup { EventLoopGroup(loops: [loops[0]], owner: self) }

  public func nextLoop() -> EventLoop {
    next.withLock { index in
      index = (index + 1) % loops.count
      return loops[index]
    }
  }
}
