/// The address of the leader, as learned from answers.
struct Leadership: Equatable {
  private(set) var endpoint: Int?
  private(set) var term: UInt64 = 0

  /// Notes that a server does not lead.
  ///
  /// - Parameters:
  ///   - hinted: the leader that it named, if the client may use that address.
  /// - Returns: the address to try now; nil if no leader is known.
  mutating func denied(by speaker: Int, hinted: Int?, term: UInt64) -> Int? {
    if endpoint == speaker {
      // Forget the term, because a forged one must not bind this client for ever.
      endpoint = nil
      self.term = 0
    }
    let hinted = hinted == speaker ? nil : hinted
    // Without a leader any hint counts, because restored masters begin with a low term again.
    if term > self.term || endpoint == nil && hinted != nil {
      self.term = term
      endpoint = hinted
    } else if term == self.term, let hinted {
      endpoint = hinted
    }
    return endpoint
  }

  /// Notes that an address cannot be reached. If it led, the leader is unknown now.
  mutating func unreachable(_ lost: Int) {
    if endpoint == lost { endpoint = nil }
  }
}
