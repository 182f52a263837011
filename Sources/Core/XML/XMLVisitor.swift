import CExpat

/// Receives the elements of an XML document, which Expat parses.
///
/// Names have no prefixes of namespaces. Entities that a document defines are not expanded.
public protocol XMLVisitor: AnyObject {
  func begin(_ name: String, _ attributes: XMLAttributes)
  /// - Parameter text: the characters since the last tag.
  func end(_ name: String, text: String)
  /// Whether the rest of the document is not needed.
  var isDone: Bool { get }
}

extension XMLVisitor {
  public var isDone: Bool { false }

  /// Parses a document. Returns false if it is not well-formed, is nested too deeply, or has too
  /// many elements.
  public func visit(_ document: [UInt8], maximumElements: Int = .max) -> Bool {
    guard !document.isEmpty, let parser = XML_ParserCreate(nil) else { return false }
    defer { XML_ParserFree(parser) }
    let relay = Relay(self)
    XML_SetUserData(parser, Unmanaged.passUnretained(relay).toOpaque())
    // With this handler, Expat does not expand entities.
    XML_SetDefaultHandler(parser) { _, _, _ in }
    XML_SetStartElementHandler(parser) { context, name, attributes in
      let relay = Relay.of(context)
      relay.elements += 1
      relay.depth += 1
      relay.text.removeAll(keepingCapacity: true)
      relay.visitor.begin(localName(name!), XMLAttributes(pairs: attributes!))
    }
    XML_SetEndElementHandler(parser) { context, name in
      let relay = Relay.of(context)
      relay.depth -= 1
      relay.visitor.end(localName(name!), text: String(decoding: relay.text, as: UTF8.self))
      relay.text.removeAll(keepingCapacity: true)
    }
    XML_SetCharacterDataHandler(parser) {
      Relay.of($0).text += UnsafeRawBufferPointer(start: $1, count: Int($2))
    }
    return withExtendedLifetime(relay) {
      for start in stride(from: 0, to: document.count, by: Relay.pieceBytes) where !isDone {
        let piece = document[start...].prefix(Relay.pieceBytes)
        let status = piece.withUnsafeBytes {
          XML_Parse(
            parser, $0.assumingMemoryBound(to: CChar.self).baseAddress, Int32($0.count),
            piece.endIndex == document.count ? 1 : 0)
        }
        guard status == XML_STATUS_OK, relay.depth <= Relay.maximumDepth,
          relay.elements <= maximumElements
        else { return false }
      }
      return true
    }
  }
}

/// The attributes of an element. They are valid only during the call that passes them.
public struct XMLAttributes {
  fileprivate let pairs: UnsafeMutablePointer<UnsafePointer<CChar>?>

  public subscript(name: String) -> String? {
    var pair = pairs
    while let key = pair[0], let value = pair[1] {
      if localName(key) == name { return String(cString: value) }
      pair += 2
    }
    return nil
  }
}

private func localName(_ name: UnsafePointer<CChar>) -> String {
  var start = name
  var letter = name
  while letter.pointee != 0 {
    if letter.pointee == UInt8(ascii: ":") { start = letter + 1 }
    letter += 1
  }
  return String(cString: start)
}

/// Carries a visitor through Expat's callbacks.
private final class Relay {
  let visitor: any XMLVisitor
  var text: [UInt8] = []
  var elements = 0
  var depth = 0

  /// The limits are checked after each piece.
  static let pieceBytes = 1 << 18
  static let maximumDepth = 64

  init(_ visitor: any XMLVisitor) { self.visitor = visitor }

  static func of(_ context: UnsafeMutableRawPointer?) -> Relay {
    Unmanaged<Relay>.fromOpaque(context!).takeUnretainedValue()
  }
}
