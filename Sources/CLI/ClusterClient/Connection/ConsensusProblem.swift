import Messages

extension ConsensusStatusReply {
  /// Why the node stopped taking part, or else its alarm; nil if it is healthy.
  package var problem: String? {
    if !halted.isEmpty { return halted }
    if !alarm.isEmpty { return alarm }
    return leader.isEmpty ? "no master leads" : nil
  }
}
