import Messages

enum SlaveText {
  static func name(of condition: SlaveCondition) -> String {
    switch condition {
    case .draining: "draining"
    case .lost: "lost"
    default: "active"
    }
  }

  static func condition(of slave: SlaveHealth) -> String {
    switch slave.condition {
    case .draining where slave.placedShadows == 0: "drained"
    case .draining: "draining, \(slave.placedShadows) left"
    case .lost where slave.placedShadows == 0: "lost, replaced"
    case .lost: "lost, \(slave.placedShadows) to rebuild"
    default:
      slave.stateName == "ok"
        ? "active" : "active, \(slave.stateName)"
    }
  }

  /// A failure domain's name, or "-" if it only repeats the name of what it contains.
  static func domain(_ name: String, unless inner: String) -> String { name == inner ? "-" : name }

  static func name(of state: ShadowState) -> String {
    switch state {
    case .good: "good"
    case .away: "away"
    case .leaving: "leaving"
    case .lost: "lost"
    case .bad: "bad"
    case .unread: "unread"
    default: "unknown"
    }
  }
}
