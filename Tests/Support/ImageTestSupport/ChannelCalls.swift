import Messages
import RPC

extension CallOptions {
  /// Long enough for a busy machine.
  public static var generous: CallOptions { CallOptions(timeout: .seconds(300)) }
}

extension Channel {
  /// Returns all messages of the answer.
  public func replies<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ options: CallOptions = .generous
  ) async throws -> [Reply] {
    let call = try await open(method, options)
    try await call.sendLast(request)
    var replies: [Reply] = []
    while let reply = try await call.receiveMessage() { replies.append(reply) }
    return replies
  }

  public func put(_ header: PutObjectHeader, _ bytes: [UInt8], _ options: CallOptions) async throws
    -> PutObjectReply
  {
    let call = try await open(MasterCloudMethods.putObject, options)
    // A master may answer before it has read the bytes, which ends the sending.
    try? await call.send(header)
    try? await call.send(bulk: bytes)
    try? await call.finishSending()
    return try await call.receiveOnly()
  }
}
