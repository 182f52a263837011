import Base
import Glibc
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct SignalsTests {
  @Test func theNewestReceiverGetsEachSignal() async {
    let received = Locked<[Int32]>([])
    Signals.receive([SIGUSR1], evenIfIgnored: true) { _ in Issue.record("an earlier receiver") }
    Signals.receive([SIGUSR1], evenIfIgnored: true) { number in
      received.withLock { $0.append(number) }
    }
    for count in 1...3 {
      kill(getpid(), SIGUSR1)
      await eventually { received.withLock { $0.count } == count }
    }
    #expect(received.withLock { $0 } == [SIGUSR1, SIGUSR1, SIGUSR1])
  }

  private func isIgnored(_ number: Int32) -> Bool {
    var action = sigaction()
    sigaction(number, nil, &action)
    let handler = unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
    return handler == unsafeBitCast(SIG_IGN, to: Int.self)
  }

  /// nohup and background jobs of a shell rely on it.
  @Test func anIgnoredSignalStaysIgnored() {
    signal(SIGUSR2, SIG_IGN)
    Signals.receive([SIGUSR2], evenIfIgnored: false) { _ in }
    #expect(isIgnored(SIGUSR2))
    Signals.receive([SIGUSR2], evenIfIgnored: true) { _ in }
    #expect(!isIgnored(SIGUSR2))
  }
}
