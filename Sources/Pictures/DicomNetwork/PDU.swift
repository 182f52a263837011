import Dicom

/// A protocol data unit (PS3.8, section 9.3).
enum PDU: Equatable {
  case request(Negotiation)
  case accept(Negotiation)
  case reject(Rejection)
  case data([Fragment])
  case releaseRequest
  case releaseReply
  case abort

  /// A part of a command or of a data set.
  struct Fragment: Equatable {
    var context: UInt8
    var isCommand: Bool
    var isLast: Bool
    var bytes: ArraySlice<UInt8>
  }

  static let announcedBytes = 128 << 10
  /// The size limit of a PDU: enough for a request with 128 contexts of 60 transfer syntaxes each.
  static let maximumBytes = 256 << 10
  static let headerBytes = 6
  private static let maximumFragments = 1024

  /// Removes the first PDU from the input. Returns nil if it is incomplete.
  static func take(from input: inout ArraySlice<UInt8>) throws(AssociationError) -> PDU? {
    guard input.count >= headerBytes else { return nil }
    var reader = FieldReader(rest: input)
    let type = try reader.number(2) >> 8
    let length = try reader.number(4)
    guard (1...7).contains(type) else {
      throw .violation(type == 0x16 ? "TLS to a port without TLS" : "data that are not DICOM")
    }
    guard length <= maximumBytes else { throw .violation("a PDU of \(length) bytes") }
    guard reader.rest.count >= length else { return nil }
    var body = FieldReader(rest: try reader.take(length))
    input = reader.rest
    switch type {
    case 1: return .request(try Negotiation(&body))
    case 2: return .accept(try Negotiation(&body))
    case 3: return .reject(Rejection(codes: Array(try body.take(4).dropFirst())))
    case 4: return .data(try fragments(&body))
    case 5: return .releaseRequest
    case 6: return .releaseReply
    default: return .abort
    }
  }

  private static func fragments(_ body: inout FieldReader) throws(AssociationError) -> [Fragment] {
    var fragments: [Fragment] = []
    while !body.rest.isEmpty {
      guard fragments.count < maximumFragments else { throw .violation("too many fragments") }
      let length = try body.number(4)
      var value = FieldReader(rest: try body.take(length))
      let context = try value.number(1)
      let flags = try value.number(1)
      fragments.append(
        Fragment(
          context: UInt8(context), isCommand: flags & 1 != 0, isLast: flags & 2 != 0,
          bytes: value.rest))
    }
    return fragments
  }

  /// Passes the encoded unit to `write` in parts, so that the bytes of fragments are not copied.
  func encode(to write: (ArraySlice<UInt8>) -> Void) {
    func unit(_ type: UInt8, _ body: [UInt8] = [0, 0, 0, 0]) {
      write([type, 0] + counted(body, width: 4)[...])
    }
    switch self {
    case .request(let request): unit(1, request.encoded(isRequest: true))
    case .accept(let answer): unit(2, answer.encoded(isRequest: false))
    case .reject(let rejection): unit(3, [0] + rejection.codes)
    case .data(let fragments):
      var start: [UInt8] = [4, 0]
      start.append(fragments.reduce(0) { $0 + $1.bytes.count + 6 }, width: 4, bigEndian: true)
      write(start[...])
      for fragment in fragments {
        start.removeAll(keepingCapacity: true)
        start.append(fragment.bytes.count + 2, width: 4, bigEndian: true)
        start += [fragment.context, (fragment.isCommand ? 1 : 0) | (fragment.isLast ? 2 : 0)]
        write(start[...])
        write(fragment.bytes)
      }
    case .releaseRequest: unit(5)
    case .releaseReply: unit(6)
    case .abort: unit(7)
    }
  }
}

private enum Item: UInt8 {
  case application = 0x10
  case proposal = 0x20
  case result = 0x21
  case classUID = 0x30
  case transferSyntax = 0x40
  case user = 0x50
  case maximumLength = 0x51
  case implementation = 0x52
  case role = 0x54
  case version = 0x55
  case options = 0x56

  func with(_ value: some Sequence<UInt8>) -> [UInt8] {
    [rawValue, 0] + counted(Array(value), width: 2)
  }
}

private func counted(_ value: [UInt8], width: Int) -> [UInt8] {
  var length: [UInt8] = []
  length.append(value.count, width: width, bigEndian: true)
  return length + value
}

private struct FieldReader {
  var rest: ArraySlice<UInt8>

  var text: String { String(decoding: rest.unpadded, as: UTF8.self) }

  mutating func take(_ count: Int) throws(AssociationError) -> ArraySlice<UInt8> {
    guard count <= rest.count else { throw .violation("a PDU with wrong lengths") }
    defer { rest = rest.dropFirst(count) }
    return rest.prefix(count)
  }

  mutating func number(_ width: Int) throws(AssociationError) -> Int {
    try take(width).unsigned(bigEndian: true)
  }

  /// The next item of a known type; nil at the end.
  mutating func item() throws(AssociationError) -> (type: Item, value: FieldReader)? {
    while !rest.isEmpty {
      let type = try number(2) >> 8
      let length = try number(2)
      let value = FieldReader(rest: try take(length))
      if let known = Item(rawValue: UInt8(type)) { return (known, value) }
    }
    return nil
  }
}

extension Negotiation {
  private static let applicationContext = "1.2.840.10008.3.1.1.1"

  fileprivate init(_ body: inout FieldReader) throws(AssociationError) {
    guard try body.number(4) >> 16 & 1 == 1 else { throw .violation("another protocol version") }
    self.init(
      calledTitle: FieldReader(rest: try body.take(16)).text,
      callingTitle: FieldReader(rest: try body.take(16)).text, contexts: [], maximumBytes: 0)
    _ = try body.take(32)
    while var item = try body.item() {
      switch item.type {
      case .proposal, .result:
        let context = try Self.context(&item.value)
        guard !contexts.contains(where: { $0.id == context.id }) else {
          throw .violation("two presentation contexts with one number")
        }
        contexts.append(context)
      case .user:
        while var inner = try item.value.item() {
          try read(inner.type, &inner.value)
        }
      default: break
      }
    }
    guard maximumBytes == 0 || maximumBytes >= 64 else {
      throw .violation("a maximum PDU length of \(maximumBytes) bytes")
    }
  }

  private mutating func read(_ type: Item, _ value: inout FieldReader) throws(AssociationError) {
    if type == .maximumLength { maximumBytes = try value.number(4) }
    // The acceptance repeats these items, and must fit its field of 64 KiB.
    guard type == .role || type == .options, providedClasses.count + options.count < 256 else {
      return
    }
    let length = try value.number(2)
    let uid = FieldReader(rest: try value.take(length)).text
    guard DicomUID.isValid(uid) else { return }
    if type == .options {
      options[uid] = Array(value.rest.prefix(16))
    } else if case let roles = try value.number(2), roles & 1 == 1 {
      providedClasses.append(uid)
      if roles > 0xFF { usedClasses.insert(uid) }
    }
  }

  private static func context(
    _ value: inout FieldReader
  ) throws(AssociationError) -> PresentationContext {
    let fields = Array(try value.take(4))
    var context = PresentationContext(id: fields[0], result: fields[2])
    while let item = try value.item() {
      let uid = item.value.text
      guard DicomUID.isValid(uid) else { continue }
      if item.type == .classUID { context.classUID = uid }
      if item.type == .transferSyntax { context.transferSyntaxes.append(uid) }
    }
    return context
  }

  fileprivate func encoded(isRequest: Bool) -> [UInt8] {
    var bytes: [UInt8] = [0, 1, 0, 0]
    for title in [calledTitle, callingTitle] {
      bytes += (title + String(repeating: " ", count: 16)).utf8.prefix(16)
    }
    bytes += repeatElement(0, count: 32)
    bytes += Item.application.with(Self.applicationContext.utf8)
    for context in contexts {
      var value = [context.id, 0, context.result, 0]
      if isRequest { value += Item.classUID.with(context.classUID.utf8) }
      for syntax in context.transferSyntaxes { value += Item.transferSyntax.with(syntax.utf8) }
      bytes += (isRequest ? Item.proposal : .result).with(value)
    }
    var maximum: [UInt8] = []
    maximum.append(maximumBytes, width: 4, bigEndian: true)
    var user = Item.maximumLength.with(maximum)
    user += Item.implementation.with(DicomUID.implementation.utf8)
    for uid in providedClasses {
      user += Item.role.with(
        counted(Array(uid.utf8), width: 2) + [usedClasses.contains(uid) ? 1 : 0, 1])
    }
    user += Item.version.with(DicomUID.implementationVersion.utf8)
    for (uid, flags) in options.sorted(by: { $0.key < $1.key }) {
      user += Item.options.with(counted(Array(uid.utf8), width: 2) + flags)
    }
    return bytes + Item.user.with(user)
  }
}
