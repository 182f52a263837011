import Base
import Cases
import HTTPClient
import Messages
import RPC
import SiteMessages

/// The query of a URL.
struct Parameters: Sendable {
  private let values: [String: [String]]

  static let filters = Filter.all.map(\.name)

  init(_ pairs: [(name: String, value: String)], known: [String]) throws(Problem) {
    for (name, value) in pairs {
      guard known.contains(name) else {
        throw Problem(
          400, "The parameter '\(name.shortened(toBytes: 64))' is unknown.",
          advice: "Known are: \(known.joined(separator: ", ")).")
      }
      // An unset variable in a script must not select everything.
      guard !value.isEmpty, !value.utf8.contains(0) else {
        throw Problem(400, "The parameter '\(name)' is empty, or has a zero byte.")
      }
    }
    values = Dictionary(grouping: pairs, by: \.name).mapValues { $0.map(\.value) }
  }

  func all(_ name: String) -> [String] { values[name] ?? [] }

  func text(_ name: String) throws(Problem) -> String? {
    guard all(name).count <= 1 else { throw Problem(400, "'\(name)' may be given only once.") }
    return all(name).first
  }

  func number(_ name: String, in range: ClosedRange<UInt64>) throws(Problem) -> UInt64? {
    guard let text = try text(name) else { return nil }
    guard let number = UInt64(text), range.contains(number) else {
      throw Problem(400, "'\(name)' must be \(range.lowerBound) to \(range.upperBound).")
    }
    return number
  }

  func flag(_ name: String) throws(Problem) -> Bool {
    guard let flag = Bool(try text(name) ?? "false") else {
      throw Problem(400, "'\(name)' must be true or false.")
    }
    return flag
  }

  /// The labels of the parameter `label`, each given as "key" or "key=value".
  var labels: [Label] { all("label").map(Label.init(pair:)) }

  func examples(_ name: String) throws(Problem) -> [QueryExample] {
    try all(name).map(QueryExample.split).map { text, frame throws(Problem) in
      QueryExample(id: try JSONFields.id(text, name, text.count == 16 ? 8 : 16), frameNumber: frame)
    }
  }

  /// Returns the command that the request continues, or else a new one.
  func command() throws(Problem) -> CommandID {
    guard let text = try text("command") else {
      return CommandID(marking: Runtime.entropy.bytes(CommandID.byteCount))
    }
    guard let command = CommandID(hex: text), command == CommandID(marking: command.bytes) else {
      throw Problem(400, "'command' needs 32 hexadecimal digits, of which the first one is a.")
    }
    return command
  }

  /// Returns the filter that the parameters describe.
  func filter() throws(Problem) -> SeriesFilter {
    do {
      return try Filter.parse(.http) { all($0.name) }
    } catch {
      let cause = "\(error)"
      throw Problem(400, cause.prefix(1).uppercased() + cause.dropFirst() + ".")
    }
  }
}

/// The options of a search, as parameters.
enum SearchParameters {
  static let names =
    Parameters.filters + [
      "k", "frame", "region", "other_patients", "every_series", "any_kind", "robust", "head",
      "like", "unlike",
    ]
  /// The value of `head` that asks for none.
  private static let noHead = "none"

  static func header(_ parameters: Parameters) throws(Problem) -> QueryImagesHeader {
    let head = try parameters.text("head") ?? ""
    var header = QueryImagesHeader(
      count: UInt32(try parameters.number("k", in: 1...200) ?? 10),
      everySeries: try parameters.flag("every_series"), filter: try parameters.filter(),
      anyKind: try parameters.flag("any_kind"),
      frameNumber: UInt32(try parameters.number("frame", in: 1...1_000_000) ?? 0),
      robust: try parameters.flag("robust"), withoutHead: head == noHead,
      head: head == noHead ? "" : Label.key(from: head),
      otherPatients: try parameters.flag("other_patients"),
      like: try parameters.examples("like"), unlike: try parameters.examples("unlike"))
    if let parts = try parameters.text("region")?.split(separator: ",") {
      let numbers = parts.compactMap { UInt16($0).map(UInt32.init) }
      guard parts.count == 4, numbers.count == 4 else {
        throw Problem(400, "'region' must be x,y,width,height in pixels.")
      }
      header.region = PictureRegion(
        x: numbers[0], y: numbers[1], width: numbers[2], height: numbers[3])
    }
    return header
  }

  /// Returns the parameters with which the page shows this search.
  static func pairs(of header: QueryImagesHeader) -> [(String, String)] {
    let source =
      switch header.stored {
      case .id(let id): ("id", id.hex)
      case .seriesUid(let uid): ("series", uid)
      case .queryID(let id): ("query", id.hex)
      case nil: ("query", "")
      }
    let lists = [("like", header.like.map(\.text)), ("unlike", header.unlike.map(\.text))]
    let flags = [
      ("every_series", header.everySeries), ("any_kind", header.anyKind), ("robust", header.robust),
    ]
    var pairs = [source, ("head", header.withoutHead ? noHead : header.head)]
    pairs += Filter.parameters(of: header.filter ?? SeriesFilter())
    pairs += lists.flatMap { name, values in values.map { (name, $0) } }
    if header.frameNumber > 0 { pairs.append(("frame", "\(header.frameNumber)")) }
    pairs += flags.filter(\.1).map { ($0.0, "true") }
    if let box = header.region {
      pairs.append(("region", "\(box.x),\(box.y),\(box.width),\(box.height)"))
    }
    return pairs.filter { !$1.isEmpty }
  }
}

/// Returns the pairs as the query of a URL.
func formText(_ pairs: [(String, String)]) -> String {
  pairs.map { "\($0)=\($1.percentEncoded)" }.joined(separator: "&")
}
