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
    var isOwnFault = false
    do throws(RPCError) {
      let call = try await slaves.channel(to: slave).open(SlaveCloudMethods.putShadow, options)
      try await call.send(
        PutShadowHeader(
          name: name, bodyBytes: UInt64(body.byteCount), mark: mark))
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
