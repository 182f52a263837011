import Base
import RPC

/// Fetches each new root, and puts it on as many slaves as a block needs.
final class RootSender: Sendable {
  private let sender: BlockSender
  /// The serial number of the last root that enough slaves have taken.
  private let sentSerial = Locked<UInt64>(0)
  private let requests = Wakeup()
  private let progress = Broadcast()

  /// How long `hasSent` waits for the slaves. It is short, because the next revocation waits
  /// meanwhile.
  private static let maximumWait = Duration.milliseconds(200)

  init(_ sender: BlockSender) { self.sender = sender }

  func start(on workers: Workers, restores: RestoreGuard) {
    guard let roots = sender.roots else { return }
    workers.start(Worker("root", every: .seconds(1), wakeOn: requests, isLight: true)) { [self] in
      if roots.isBehind { try await roots.fetch() }
      guard let known = roots.latest, known.name.sequence != sentSerial.withLock({ $0 }),
        restores.isSound, case let holders = sender.holders, !holders.isEmpty
      else { return .idle }
      // A master that was cut off must not bring back a root with a retired key.
      let root = try await roots.fetch()
      try await sender.send(to: holders) { slave in
        Task {
          do throws(RPCError) { try await slave.put([root]) } catch { return error }
          return nil
        }
      }
      sentSerial.withLock { $0 = root.name.sequence }
      progress.signal()
      return .idle
    }
  }

  /// Whether the slaves have this root or a later one. A cluster without slaves needs none.
  func hasSent(serial: UInt64) async -> Bool {
    let seen = progress.count
    if sender.holders.isEmpty || sentSerial.withLock({ $0 }) >= serial { return true }
    requests.signal()
    await progress.wait(after: seen, atMost: Self.maximumWait)
    return sentSerial.withLock { $0 } >= serial
  }
}
