import Messages

extension ConsensusStatusReply {
  /// The problem of the voter that has sent this status, or nil if it has none: why it has stopped
  /// taking part in the consensus, else a fault that an operator must examine, else that no master
  /// leads.
  package var problem: String? {
    if !halted.isEmpty { return halted }
    if !alarm.isEmpty { return alarm }
    return leader.isEmpty ? "no master leads" : nil
  }
}
