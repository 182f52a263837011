import CSystem
import Glibc
import Transport

/// An object of the simulated kernel that a process has opened.
class Descriptor {
  /// The epoll that watches this descriptor, with the wanted events and the number that it reports.
  var watch: (epoll: Epoll, events: UInt32, mark: UInt64)?

  /// The event bits of epoll(7) for which the descriptor is ready now.
  var events: UInt32 { 0 }

  final var wantedEvents: UInt32 { events & (watch?.events ?? 0) }

  final func notify() { if wantedEvents != 0 { watch?.epoll.wake() } }

  func close() {}
}

/// A simulated eventfd(2).
final class EventFlag: Descriptor {
  var isSet = false { didSet { notify() } }

  override var events: UInt32 { isSet ? EPOLLIN.rawValue : 0 }
}

/// A simulated, level-triggered epoll(7). It runs its event loop when there is work.
final class Epoll: Descriptor {
  var watched: [Descriptor] = []

  private let process = scheduler.current
  private var loop: EventLoop?
  private var isAwake = false
  /// The times at which the scheduler will wake the loop, the earliest last.
  private var alarms: [UInt64] = []

  func drive(_ loop: EventLoop) {
    self.loop = loop
    wake()
  }

  func wake() {
    guard !isAwake else { return }
    isAwake = true
    scheduler.post(in: process, step)
  }

  private func step() {
    guard let due = loop?.step() else {
      loop = nil
      return
    }
    isAwake = false
    if due <= scheduler.now || watched.contains(where: { $0.wantedEvents != 0 }) { return wake() }
    guard due < alarms.last ?? .max else { return }
    alarms.append(due)
    scheduler.post(afterNanoseconds: due - scheduler.now, in: process) { [self] in
      alarms.removeAll { $0 == due }
      wake()
    }
  }
}
