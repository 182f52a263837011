import Base

/// The alarms of a run. No thief takes part, so each must have a harmless cause from the runbook
/// `audit-alarm`.
struct Alarms {
  enum Cause {
    case erasure, retirement, lostShadows, lostMasters, lostKeyStore, wrongDate, powerFailure
    case lostFiles, newPatient

    fileprivate var actions: [String] {
      switch self {
      case .erasure: ["erased"]
      case .retirement: ["root replaced"]
      case .lostShadows: ["shadows missing"]
      case .lostFiles: ["files unreadable", "records unreadable"]
      case .newPatient: ["patient changed", "mass change"]
      case .wrongDate: ["wrong date"]
      // Sectors that were written out of order leave a hole in the audit.
      case .powerFailure: ["journal damaged"]
      case .lostMasters: ["shadows missing", "rows replayed"]
      case .lostKeyStore: ["repaired the register", "retired keys are back"]
      }
    }
  }

  /// The actions of the alarms that have a known cause so far. The first one is expected because
  /// the installation appoints the first officers.
  private var expected: Set = ["officer appointed"]
  private(set) var withoutCause: [String] = []

  mutating func expect(after cause: Cause) { expected.formUnion(cause.actions) }

  /// Counts an alarm, and records it as a false alarm if no expected cause explains it.
  ///
  /// - Parameter alarm: a line of `status --json`.
  mutating func add(_ alarm: JSONObject) {
    let action = alarm.string("action") ?? ""
    trace.count("alarms: \(action)")
    guard !expected.contains(action) else { return }
    withoutCause.append(
      ["action", "node", "detail"].compactMap(alarm.string).joined(separator: ": "))
  }
}
