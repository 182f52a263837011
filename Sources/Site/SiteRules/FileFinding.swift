import Base
import Dicom
import Messages
import SiteMessages

extension FileFinding {
  /// The `failure` of a file in which only a head was looked for.
  package static let withoutDetector = "no text detector"

  /// The `pixels` of a file whose pixels prove nothing, because other pictures have them too.
  package static let commonPixels: [UInt8] = [0]

  /// The most boxes of a file, so that its finding fits into a row.
  private static let maximumBoxes = 512

  package var lacksDetector: Bool { failure == Self.withoutDetector }
  package var hasFailed: Bool { !failure.isEmpty && !lacksDetector }

  /// The token by which another copy of the picture is recognised, or nil if there is none.
  package var pixelToken: [UInt8]? { pixels.count == ObjectLimits.tokenBytes ? pixels : nil }

  /// Whether the file has text, or nothing has shown that it has none.
  package var mayHaveText: Bool {
    !painted.isEmpty || isDocument || hasFailed || lacksDetector && !isOriginalSlice
  }

  /// Whether a person may want to look at the file.
  package var isNoticed: Bool { mayHaveText || !found.isEmpty || isHead || isBlocked }

  /// Creates the finding of a file from its attributes, before anything has looked at its pixels.
  ///
  /// - Parameters:
  ///   - metadata: those of the original.
  ///   - header: the original's attributes, or nil if it is no DICOM file.
  package init(of id: FileID, _ metadata: FileMetadata, header: DataSet?) {
    self.init(fileID: id.bytes, failure: Self.withoutDetector, frames: metadata.frames)
    width = metadata.displayWidth == 0 ? metadata.width : metadata.displayWidth
    height = metadata.displayHeight == 0 ? metadata.height : metadata.displayHeight
    guard let header, let dicom = metadata.dicom else { return }
    let type = (header.string(DicomTag(0x0008, 0x0008, .cs)) ?? "").split(separator: "\\")
    isOriginalSlice =
      metadata.isOfScanner && type.first == "ORIGINAL" && !type.contains("SECONDARY")
    let words = [dicom.bodyPart, dicom.seriesDescription, dicom.studyDescription].flatMap {
      $0.split { !$0.isLetter }
    }
    // `mayShowFace` is also set for each scan that names no part of the body.
    isHead =
      metadata.mayShowFace
      && (header.string(DicomTag(0x0028, 0x0302, .cs)) == "YES"
        || words.contains { BodyRegion(describedBy: String($0)) == .head })
  }

  /// Sets the boxes that the detector has found. If they are too many, each counts for all frames,
  /// and if that does not help, the file is held back.
  package mutating func setFound(_ boxes: [ReviewBox]) {
    found = boxes
    if found.count > Self.maximumBoxes {
      var seen: Set<[UInt8]> = []
      found = boxes.compactMap { box in
        var wider = box
        wider.frameNumber = 0
        return seen.insert(wider.encoded()).inserted ? wider : nil
      }
    }
    if found.count > Self.maximumBoxes {
      isDocument = true
      found = [
        ReviewBox(
          region: PictureRegion(width: width, height: height), frameWidth: width,
          frameHeight: height)
      ]
    }
    painted = found
  }
}

extension FileMetadata {
  private static let classesOfScanners = Set(
    ["2", "2.1", "2.2", "4", "4.1", "4.4", "128", "128.1", "130"].map {
      "1.2.840.10008.5.1.4.1.1." + $0
    })

  /// Whether the file has the class of a CT, MR or PET picture, and no sign of text.
  package var isOfScanner: Bool {
    !burntInText && Self.classesOfScanners.contains(dicom?.classUid ?? "")
  }
}

extension ReviewDevice {
  /// Names the device that has made a file.
  package init(of metadata: FileMetadata, header: DataSet?) {
    func text(_ group: UInt16, _ element: UInt16) -> String {
      String((header?.string(DicomTag(group, element, .lo)) ?? "").prefix(64))
    }
    self.init(
      modality: String((metadata.dicom?.modality ?? metadata.format).prefix(64)),
      manufacturer: text(0x0008, 0x0070), model: text(0x0008, 0x1090),
      station: text(0x0008, 0x1010), serial: text(0x0018, 0x1000))
  }
}
