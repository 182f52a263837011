import Base
import Logging
import Messages

/// Compares the states of the masters by the hashes that each keeps for fixed log indices. A
/// difference means a bug or a hardware fault, and readers must learn about it.
final class StateComparison: Sendable {
  private let found = Locked("")
  private let logger: Logger

  init(logger: Logger) { self.logger = logger }

  /// The difference that was found; empty if there is none.
  var alarm: String { found.withLock { $0 } }

  func compare(_ own: [StateMark], with others: [String: [StateMark]]) {
    let hashes = Dictionary(own.map { ($0.index, $0.hash) }) { first, _ in first }
    for (node, marks) in others.sorted(by: { $0.key < $1.key }) {
      let differing = marks.first { mark in hashes[mark.index].map { $0 != mark.hash } ?? false }
      guard let differing else { continue }
      let text = "the state of \(node) differs from this master's at entry \(differing.index)"
      found.withLock { $0 = text }
      logger.critical("masters' states differ", metadata: ["problem": "\(text)"])
    }
  }
}
