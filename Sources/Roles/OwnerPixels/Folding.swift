import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

extension Draft {
  /// Repeats the loaded decisions of people in the checks of a series, so that readers need no
  /// other rows. Returns the tokens by which later decisions find the series.
  func fold(_ checks: inout CheckedPixels, of series: SeriesID) -> [[UInt8]] {
    let device = device(in: checks)
    let ofDevice: ReviewDecision? = self[.decision(device)].value()
    let decisions = decisions(of: series, checks)
    let copies = copies(in: series)
    var files = checks.files
    let first = Self.firstTimes(of: copies, checks)
    for copy in copies {
      guard let id = FileID(copy.file.fileID), var file = files[id] else {
        // What format 1 has shared stays so until its check, but not against a decision.
        let decided = decisions.decisions(about: copy, nil, device: ofDevice)
        let isProtected = isVisible(copy) && decided.all.contains(where: \.protects)
        if isProtected, !damaged.contains(copy.object.row) {
          self[copy.object.row].facts.collection = ""
        }
        continue
      }
      let earliest = first[Self.likeness(of: copy, file)] ?? 0
      file.firstStoredMilliseconds = earliest < copy.storedAt.milliseconds ? earliest : 0
      let decided = decisions.decisions(
        about: copy.file, file, storedAt: copy.storedAt, device: ofDevice)
      file.painted = decided.boxes(found: file.found, width: file.width, height: file.height)
      file.isBlocked = decided.isBlocked
      file.isReleased = decided.liftsHolds
      file.needsNoCheck = decided.liftsUnchecked
      file.hasAddedBoxes = decided.all.contains { !$0.added.isEmpty }
      files[id] = file
    }
    checks.files = files
    checks.check.folding = SeriesCheck.presentFolding
    checks.check.adopted = decisions.adopted
    checks.check.borrowedDigest = decisions.digest
    return [device] + decisions.lenders + checks.samples
  }

  /// Returns when the series first had each picture, by ``likeness(of:_:)``.
  private static func firstTimes(of copies: [FileCopy], _ checks: CheckedPixels)
    -> [[UInt8]: UInt64]
  {
    var first: [[UInt8]: UInt64] = [:]
    for copy in copies {
      guard let file = checks.finding(of: copy) else { continue }
      let known = file.firstStoredMilliseconds
      let key = likeness(of: copy, file)
      first[key] = min(first[key] ?? .max, known > 0 ? known : copy.storedAt.milliseconds)
    }
    return first
  }

  /// Returns a value that is equal for copies which show the same.
  private static func likeness(of copy: FileCopy, _ finding: FileFinding) -> [UInt8] {
    if let token = finding.pixelToken { return token }
    return finding.pixels.isEmpty ? copy.file.fileID : PictureName(copy.file, nil).instance
  }
}
