import Base
import ImagePipeline
import Messages
import SiteRules

extension Draft {
  /// Repeats the decisions of people in the findings of a loaded series, so that readers need no
  /// other rows. Returns the id of the series' device.
  func fold(_ findings: inout SeriesFindings, of series: SeriesID) async throws -> [UInt8] {
    let device = findings.check.device.map(naming.deviceID) ?? []
    try await loadDecisions(of: [series], devices: [device])
    var files = findings.files
    for copy in found.objects(of: .series(series)).flatMap(found.files(of:)) {
      guard let id = FileID(copy.file.fileID), var file = files[id] else { continue }
      let decided = decisions(file: copy.file, series: series, device: device)
      file.painted = decided.boxes(found: file.found, width: file.width, height: file.height)
      file.isBlocked = decided.isBlocked
      file.isReleased = decided.liftsHolds
      file.needsNoCheck = decided.liftsUnchecked
      file.hasAddedBoxes = decided.all.contains { !$0.added.isEmpty }
      files[id] = file
    }
    findings.files = files
    return device
  }
}
