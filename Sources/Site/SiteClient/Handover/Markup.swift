import Base
import CSheet
import FoundationEssentials

/// A piece of HTML. Only literals are markup: each interpolated text is escaped.
package struct Markup: Sendable, ExpressibleByStringInterpolation {
  package struct StringInterpolation: StringInterpolationProtocol {
    fileprivate var bytes: [UInt8] = []

    package init(literalCapacity: Int, interpolationCount: Int) {}

    package mutating func appendLiteral(_ literal: StaticString) {
      literal.withUTF8Buffer { bytes += $0 }
    }

    /// Escapes by bytes, because "<" with a combining accent is another `Character`.
    package mutating func appendInterpolation(_ text: String) {
      for byte in text.utf8 {
        if "&<>\"'".utf8.contains(byte) { bytes += "&#\(byte);".utf8 } else { bytes.append(byte) }
      }
    }

    package mutating func appendInterpolation(_ number: some BinaryInteger) {
      bytes += String(number).utf8
    }

    package mutating func appendInterpolation(_ parts: [Markup]) {
      for part in parts { bytes += part.bytes }
    }

    package mutating func appendInterpolation(_ part: Markup) { bytes += part.bytes }
  }

  package private(set) var bytes: [UInt8]

  package init(stringLiteral literal: StaticString) { bytes = literal.withUTF8Buffer(Array.init) }
  package init(stringInterpolation parts: StringInterpolation) { bytes = parts.bytes }
  private init(trusted text: UnsafePointer<CChar>) { bytes = Array(String(cString: text).utf8) }

  /// This markup if the condition holds, and otherwise none.
  package func only(if condition: Bool) -> Markup { condition ? self : "" }
}

/// The frame of the pages that leave the archive. They have their style and script inside.
extension Markup {
  private static let style = Markup(trusted: sfm_sheet_style())
  private static let script = Markup(trusted: sfm_sheet_script())

  /// The directives of a Content-Security-Policy that admit only this style and script.
  package static let contentPolicy =
    "script-src \(script.source); style-src \(style.source); base-uri 'none'; object-src 'none'"

  private var source: String { "'sha256-\(Data(sha256(bytes)).base64EncodedString())'" }

  /// Returns a whole page with this content.
  ///
  /// - Parameter title: must name no patient, because browsers keep it in their history.
  package func page(titled title: String) -> [UInt8] {
    let page: Markup = """
      <!doctype html>
      <html lang="en">
      <head>
      <meta charset="utf-8">
      <meta http-equiv="Content-Security-Policy" content="\(Self.contentPolicy)">
      <meta name="viewport" content="width=device-width, initial-scale=1">
      <meta name="robots" content="noindex">
      <title>\(title)</title>
      <style>\(Self.style)</style>
      </head>
      <body>
      <main>
      \(self)
      </main>
      <script type="module">\(Self.script)</script>
      </body>
      </html>

      """
    return page.bytes
  }
}
