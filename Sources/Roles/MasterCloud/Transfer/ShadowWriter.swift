import Messages
import RPC

/// Writes shadows to slaves.
struct ShadowWriter: Sendable {
  let slaves: SlaveDirectory
  /// The mark of the masters' state, which is sent with each shadow. Slaves store it, so that
  /// masters that have forgotten an upload are detected.
  var mark: MasterMark?

  /// Returns once the shadow is durable on the slave.
  func write(
    _ body: ShadowBody, named name: [UInt8], to slave: String,
    _ options: CallOptions
  ) async throws(RPCError) {
    let header = PutShadowHeader(name: name, bodyBytes: UInt64(body.byteCount), mark: mark)
    try await write(header, body, to: slave, options)
  }

  /// Writes several short shadows in one call, and returns once all are durable on the slave.
  func write(group: [(name: [UInt8], body: [UInt8])], to slave: String, _ options: CallOptions)
    async throws(RPCError)
  {
    let listed = group.map { GroupedShadow(name: $0.name, bodyBytes: UInt64($0.body.count)) }
    let bytes = group.reduce(into: [UInt8]()) { $0 += $1.body }
    try await write(
      PutShadowHeader(mark: mark, group: listed), ShadowBody(byteCount: bytes.count) { bytes },
      to: slave, options)
  }

  private func write(
    _ header: PutShadowHeader, _ body: ShadowBody, to slave: String, _ options: CallOptions
  ) async throws(RPCError) {
    var isOwnFault = false
    do throws(RPCError) {
      let call = try await slaves.channel(to: slave).open(SlaveCloudMethods.putShadow, options)
      try await call.send(header)
      var sent = 0
      while sent < body.byteCount {
        let piece: [UInt8]
        do { piece = try await body.next() } catch {
          isOwnFault = true
          call.cancel()
          throw RPCError(.dataLoss, "the shadow cannot be computed: \(error)")
        }
        try await call.send(bulk: piece)
        sent += piece.count
      }
      try await call.finishSending()
      _ = try await call.receiveOnly()
      slaves.reportWrite(to: slave, failure: nil)
    } catch {
      // If the caller's deadline has passed already, the failure says nothing about the slave.
      if options.timeout > .zero, !Task.isCancelled, !isOwnFault {
        if error.code == .unavailable || error.code == .deadlineExceeded {
          slaves.reportFailure(of: slave, error)
        }
        slaves.reportWrite(to: slave, failure: error.message)
      }
      throw error
    }
  }
}
