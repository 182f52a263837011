import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteRules

extension Draft {
  /// Repeats the decisions of people in the checks of a loaded series, so that readers need no
  /// other rows. Returns the id of the series' device.
  func fold(_ checks: inout CheckedPixels, of series: SeriesID) async throws -> [UInt8] {
    let device = checks.check.device.map(naming.deviceID) ?? []
    try await loadDecisions(of: [series], devices: [device])
    var files = checks.files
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
    checks.files = files
    return device
  }
}
