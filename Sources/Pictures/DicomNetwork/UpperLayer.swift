import Dicom

/// The state machine of one association (PS3.8, section 9.2), without sockets and clocks.
///
/// It parses input only when its user asks for the next indication. So it holds nothing but the
/// unread bytes, and it answers a release only after the requests before it.
struct UpperLayer {
  enum Event: Sendable {
    /// The user waits for an indication.
    case next
    case request(Negotiation)
    /// The user accepts. The function selects a transfer syntax for a class, or refuses the class.
    case accept(
      @Sendable (String, [String]) -> String?, providers: [String] = [],
      options: [String: [UInt8]] = [:])
    case reject(Rejection)
    case send(Command)
    case sendData([UInt8], isLast: Bool)
    case release
    case abort(AssociationError)
  }

  enum Action: Equatable {
    case write(PDU)
    case deliver(Indication)
    case close(AssociationError)
  }

  enum Indication: Sendable, Equatable {
    case requested(Negotiation)
    case accepted
    case command(Command)
    case data(ArraySlice<UInt8>, isLast: Bool)
  }

  private enum State {
    case idle
    case deciding(Negotiation)
    case requesting(Negotiation)
    case established(Messages)
    case releasing
    case closed(AssociationError)
  }

  private var state = State.idle
  private var input: ArraySlice<UInt8> = []

  /// Whether the input is so long that it holds a whole PDU. The caller must then stop reading.
  var isFull: Bool { input.count >= PDU.maximumBytes + PDU.headerBytes }

  var isBetweenMessages: Bool {
    guard case .established(let messages) = state else { return false }
    return input.isEmpty && messages.isIdle
  }

  func accepts(_ syntax: Syntax) -> Bool {
    guard case .established(let messages) = state else { return false }
    return messages.accepted.values.contains(syntax)
  }

  mutating func receive(_ bytes: some Collection<UInt8>) {
    // A slice would keep the bytes that were parsed. The new buffer has room for the rest of a
    // large PDU, so that it is not copied again when it grows.
    if input.startIndex > 0 {
      let count = input.count + bytes.count
      var unread: [UInt8] = []
      unread.reserveCapacity(count < 4096 ? count : count + PDU.announcedBytes + PDU.headerBytes)
      unread += input
      input = unread[...]
    }
    input += bytes
  }

  mutating func step(_ event: Event) -> [Action] {
    do { return try apply(event) } catch { return close(error, after: .abort) }
  }

  private mutating func apply(_ event: Event) throws(AssociationError) -> [Action] {
    switch (state, event) {
    case (.closed(let error), _): return [.close(error)]
    case (_, .abort(let error)): throw error
    case (_, .next): return try next()
    case (.idle, .request(let request)):
      state = .requesting(request)
      return [.write(.request(request))]
    case (.deciding(let request), .accept(let select, let providers, let options)):
      var answer = Self.answer(request, select)
      answer.providedClasses = providers
      answer.usedClasses = request.usedClasses
      answer.options = options
      state = .established(Messages(request, answer, peerMaximum: request.maximumBytes))
      return [.write(.accept(answer))]
    case (.deciding, .reject(let reason)): return close(.rejected(reason), after: .reject(reason))
    case (.established(var messages), .send(let command)):
      defer { state = .established(messages) }
      return try messages.begin(command)
    case (.established(let messages), .sendData(let bytes, let isLast)):
      return messages.split(bytes, isCommand: false, isLast: isLast)
    case (.established, .release):
      state = .releasing
      return [.write(.releaseRequest)]
    default: throw .cancelled
    }
  }

  private mutating func next() throws(AssociationError) -> [Action] {
    while true {
      if case .established(var messages) = state {
        defer { state = .established(messages) }
        if let indication = try messages.next() { return [.deliver(indication)] }
      }
      guard let unit = try PDU.take(from: &input) else { return [] }
      switch (state, unit) {
      case (_, .abort): return close(.aborted)
      case (.idle, .request(let request)):
        state = .deciding(request)
        return [.deliver(.requested(request))]
      case (.requesting(let request), .accept(let answer)):
        state = .established(Messages(request, answer, peerMaximum: answer.maximumBytes))
        return [.deliver(.accepted)]
      case (.requesting, .reject(let reason)): return close(.rejected(reason))
      case (.established(var messages), .data(let fragments)):
        messages.unread = fragments[...]
        state = .established(messages)
      case (.established, .releaseRequest), (.releasing, .releaseRequest):
        return close(.released, after: .releaseReply)
      case (.releasing, .releaseReply): return close(.released)
      case (.releasing, .data): continue
      default: throw .violation("a PDU out of order")
      }
    }
  }

  private mutating func close(_ error: AssociationError, after last: PDU? = nil) -> [Action] {
    state = .closed(error)
    input = []
    return (last.map { [.write($0)] } ?? []) + [.close(error)]
  }

  private static func answer(
    _ request: Negotiation, _ select: (String, [String]) -> String?
  ) -> Negotiation {
    let contexts = request.contexts.map { context in
      let syntax =
        context.classUID.isEmpty ? nil : select(context.classUID, context.transferSyntaxes)
      return PresentationContext(
        id: context.id, transferSyntaxes: [syntax ?? TransferSyntax.implicitLittleEndian],
        result: syntax == nil ? 3 : 0)
    }
    return Negotiation(
      calledTitle: request.calledTitle, callingTitle: request.callingTitle, contexts: contexts)
  }
}

/// Joins fragments to messages, and splits messages.
private struct Messages {
  private enum Expected {
    case command(received: [UInt8])
    case data(context: UInt8)
  }

  var unread: ArraySlice<PDU.Fragment> = []
  private(set) var accepted: [UInt8: Syntax] = [:]
  private let fragmentBytes: Int
  private var expected = Expected.command(received: [])
  private var sendingContext: UInt8 = 0

  private static let maximumCommandBytes = 16 << 10
  /// The size limit of a sent PDU, which is what the transport writes in one call.
  private static let largestSent = 64 << 10

  init(_ request: Negotiation, _ answer: Negotiation, peerMaximum: Int) {
    let limit = peerMaximum == 0 ? Self.largestSent : min(peerMaximum, Self.largestSent)
    fragmentBytes = (limit - 2 * PDU.headerBytes) & ~1
    for result in answer.contexts where result.result == 0 {
      guard let proposal = request.contexts.first(where: { $0.id == result.id }),
        let syntax = result.transferSyntaxes.first, proposal.transferSyntaxes.contains(syntax)
      else { continue }
      accepted[result.id] = Syntax(proposal.classUID, syntax)
    }
  }

  var isIdle: Bool {
    if case .command(let received) = expected { received.isEmpty && unread.isEmpty } else { false }
  }

  mutating func next() throws(AssociationError) -> UpperLayer.Indication? {
    while let fragment = unread.popFirst() {
      guard let syntax = accepted[fragment.context] else {
        throw .violation("data for a presentation context that was not accepted")
      }
      switch (expected, fragment.isCommand) {
      case (.data(fragment.context), false):
        if fragment.isLast { expected = .command(received: []) }
        // Empty fragments must not restart the user's timeout.
        guard fragment.isLast || !fragment.bytes.isEmpty else { continue }
        return .data(fragment.bytes, isLast: fragment.isLast)
      case (.command(let received), true):
        let bytes = received + Array(fragment.bytes)
        guard bytes.count <= Self.maximumCommandBytes else { throw .violation("a huge command") }
        expected = .command(received: bytes)
        guard fragment.isLast else { continue }
        guard
          let fields = try? DataSet(bytes[...], transferSyntax: TransferSyntax.implicitLittleEndian)
        else { throw .violation("a damaged command") }
        let command = Command(syntax: syntax, fields: fields, context: fragment.context)
        expected = command.hasData ? .data(context: fragment.context) : .command(received: [])
        return .command(command)
      default: throw .violation("fragments out of order")
      }
    }
    return nil
  }

  mutating func begin(_ command: Command) throws(AssociationError) -> [UpperLayer.Action] {
    guard let context = command.context ?? accepted.first(where: { $1 == command.syntax })?.key
    else { throw .unsupported(command.syntax) }
    sendingContext = context
    return split(command.fields.encodedCommand(), isCommand: true, isLast: true)
  }

  func split(_ bytes: [UInt8], isCommand: Bool, isLast: Bool) -> [UpperLayer.Action] {
    stride(from: 0, to: max(1, bytes.count), by: fragmentBytes).map { start in
      let part = bytes[start...].prefix(fragmentBytes)
      let fragment = PDU.Fragment(
        context: sendingContext, isCommand: isCommand,
        isLast: isLast && part.endIndex == bytes.count, bytes: part)
      return .write(.data([fragment]))
    }
  }
}
