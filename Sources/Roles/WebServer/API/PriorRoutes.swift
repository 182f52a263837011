import Base
import Cases
import HTTP
import Messages
import SiteClient
import SiteMessages

/// The route that puts a case beside its priors.
struct PriorRoutes {
  let context: RequestContext

  /// The page has four viewports.
  private static let maximumChosen = 3
  /// A slice that is further from a level does not show it.
  private static let farthestMillimetres = 10.0

  func compare() async throws -> HTTPResponse {
    let parameters = try context.parameters(["with", "frame"])
    let frame = try parameters.number("frame", in: 1...1_000_000).map { Int($0) }
    guard parameters.all("with").count <= Self.maximumChosen else {
      throw Problem(400, "'with' may be given \(Self.maximumChosen) times.")
    }
    let chosen = try parameters.all("with").map {
      guard let id = SeriesID(try JSONFields.id($0, "with", FileID.byteCount)),
        Subject(id.bytes)?.level == .series
      else { throw Problem(400, "'with' needs the id of a series, which begins with e.") }
      return id
    }
    let found = try await context.site.comparison(of: context.id(), with: chosen)
    let central = found.current.series.central?.metadata ?? FileMetadata()
    guard frame ?? 1 <= max(1, central.frames) else {
      throw Problem(404, "The file has no frame \(frame ?? 1).")
    }
    var answer = json(of: found.current)
    answer["compared"] = .list(
      found.others.map { side in
        var other = json(of: side)
        var level = side.series.level?.json
        if let slice = side.slice(matching: found.current, frame: frame) {
          if slice.millimetres <= Self.farthestMillimetres {
            level?["file_id"] = .string(slice.file.hex)
            level?["frame"] = JSONValue(slice.frame)
          }
          level?["distance_millimetres"] = .number((1000 * slice.millimetres).rounded() / 1000)
        }
        other["level"] = level.map { .object($0) } ?? .null
        return other
      })
    return HTTPResponse(json: answer)
  }

  private func json(of side: Comparison.Side) -> JSONObject {
    [
      "case": .object(CaseSummary(side.series).json(at: context.web)),
      "files": .list(side.files.map(CaseRoutes.json)),
    ]
  }
}
