import Base
import Messages
import RPC
import Terminal

/// A call of a method that is known only through reflection.
package struct DynamicCall: Sendable {
  package let method: MethodDescription
  package let schema: Schema
  /// JSON objects; exactly one unless the request streams.
  var requests: [JSONValue]
  /// A file whose bytes follow the messages.
  package var bulkPath: String?
  package var givesZeros = false

  package init(method: MethodDescription, schema: Schema, requests: [JSONValue]) {
    self.method = method
    self.schema = schema
    self.requests = requests
  }

  /// One part of the reply, in order of arrival.
  package enum Answer: Sendable {
    case message(JSONObject)
    case bulk([UInt8])
  }

  /// - Throws: `CommandFailure`, `RPCError`, `FileError`, and errors of `take`, which cancel the
  ///   call.
  package func perform(
    on channel: Channel, _ options: CallOptions, take: (Answer) throws -> Void
  ) async throws {
    let messages = try encoded()
    let call = try await channel.open(
      UntypedMethod(
        method.fullName, clientStreams: method.clientStreams, serverStreams: method.serverStreams),
      options)
    // Send and receive concurrently: the server may reply early and then wait until its reply is
    // read.
    async let sending = Self.send(messages, bulkPath, over: call)
    do {
      try await receive(call, take)
    } catch {
      call.cancel()
      // If sending failed, it cancelled the call: report that cause.
      if (error as? RPCError)?.code == .cancelled, let cause = await sending { throw cause }
      throw error
    }
  }

  private func encoded() throws -> [RawMessage] {
    guard method.clientStreams || (requests.count == 1 && bulkPath == nil) else {
      throw CommandFailure(
        .usage, "\(method.fullName) takes exactly one message and no raw bytes",
        advice: "'sfmedir rpc describe \(method.fullName)' shows the request")
    }
    let encoder = MessageEncoder(schema: schema)
    return try requests.map { request in
      do {
        return try RawMessage(encoder.encode(request, as: method.requestType))
      } catch {
        throw CommandFailure(
          .badInput, "invalid message: \(error)",
          advice: "'sfmedir rpc describe \(method.requestType)' shows its fields",
          code: "BAD_MESSAGE")
      }
    }
  }

  /// Nil if everything was sent.
  private static func send(
    _ messages: [RawMessage], _ bulkPath: String?, over call: ClientCall<RawMessage, RawMessage>
  ) async -> (any Error)? {
    do {
      guard let bulkPath else {
        for message in messages.dropLast() { try await call.send(message) }
        if let last = messages.last {
          try await call.sendLast(last)
        } else {
          try await call.finishSending()
        }
        return nil
      }
      let sizeBytes = try FileReader(bulkPath).sizeBytes
      for message in messages { try await call.send(message) }
      try await call.sendFile(bulkPath, sizeBytes: sizeBytes)
      return nil
    } catch {
      call.cancel()
      return error
    }
  }

  private func receive(
    _ call: ClientCall<RawMessage, RawMessage>, _ take: (Answer) throws -> Void
  ) async throws {
    var decoder = MessageDecoder(schema: schema)
    decoder.givesZeros = givesZeros
    var messages = 0
    while let part = try await call.receive() {
      switch part {
      case .bulk(let bytes): try take(.bulk(bytes))
      case .message(let message):
        messages += 1
        do {
          try take(.message(decoder.decode(message.bytes, as: method.replyType)))
        } catch let error as CodecError {
          throw CommandFailure(
            .internalError, "reply \(messages) of \(method.fullName): \(error)",
            advice: "the called daemon's log has the details", code: "BAD_ANSWER")
        }
      }
    }
    guard method.serverStreams || messages == 1 else {
      throw RPCError(.internalError, "expected one reply, got \(messages)")
    }
  }
}

/// Parses the messages of `--json-in`.
package enum JSONInput {
  package static let limitBytes = 4 << 20

  /// One JSON value. With `several` also one value on each line, or none.
  package static func messages(_ bytes: [UInt8], several: Bool) throws(CommandFailure)
    -> [JSONValue]
  {
    guard let text = String(validating: bytes, as: UTF8.self) else {
      throw failure("it is not UTF-8")
    }
    let lines = text.split(whereSeparator: \.isNewline).filter { line in
      !line.allSatisfy(\.isWhitespace)
    }
    if several && lines.isEmpty { return [] }
    do throws(JSONError) {
      return [try JSONValue(parsing: text)]
    } catch {
      guard several, lines.count > 1 else { throw failure("\(error)") }
    }
    var values: [JSONValue] = []
    for (index, line) in lines.enumerated() {
      do throws(JSONError) {
        values.append(try JSONValue(parsing: String(line)))
      } catch {
        throw failure("line \(index + 1): \(error)")
      }
    }
    return values
  }

  private static func failure(_ problem: String) -> CommandFailure {
    CommandFailure(
      .badInput, "invalid JSON: \(problem)",
      advice: "a message is a JSON object, for example '{\"imageId\": \"AAEC\"}'", code: "BAD_JSON")
  }
}
