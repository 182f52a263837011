import Dicom
import Messages
import SiteMessages

/// The kind of a picture as its attributes state it, such as "chest X-ray". Each kind has its own
/// head of findings (docs/design/search.md#learning-from-reports).
package struct PictureKind: Hashable, Sendable {
  /// The modality, with "X-ray" for CR and DX. Empty if the picture states none.
  let modality: String
  /// The region of the body in lower case. Empty if the picture states none.
  let region: String

  private static let chestWords = ["CHEST", "THORAX", "TORAX", "CXR"]
  /// The words before "head" that name no head.
  private static let otherHeads = ["FEMORAL", "HUMERAL", "RADIAL", "FIBULAR", "PANCREATIC"]
  private static let headParts = ["HEAD", "BRAIN", "SKULL", "SCHAEDEL", "SCHÄDEL", "CCT"]

  package var title: String {
    if modality.isEmpty { return "pictures without a modality" }
    return region.isEmpty ? modality : "\(region) \(modality)"
  }

  /// Whether the pictures state both their modality and their region.
  package var isStated: Bool { !region.isEmpty }

  /// Whether two kinds differ in nothing that both of them state.
  package func isCompatible(with other: PictureKind) -> Bool {
    [(modality, other.modality), (region, other.region)].allSatisfy {
      $0.isEmpty || $1.isEmpty || $0 == $1
    }
  }
}

extension PictureKind {
  package init(_ dicom: DicomAttributes?) {
    let stated = (dicom?.modality ?? "").uppercased().shortened(toBytes: 16)
    guard let dicom, !stated.isEmpty else {
      self.init(modality: "", region: "")
      return
    }
    let part = StandardValues.bodyPart(dicom.bodyPart).shortened(toBytes: 32)
    let texts = part.isEmpty ? [dicom.seriesDescription, dicom.studyDescription] : [part]
    self.init(
      modality: ["CR", "DX"].contains(stated) ? "X-ray" : stated,
      region: texts.lazy.compactMap(Self.region).first ?? part.lowercased())
  }

  private static func region(namedBy text: String) -> String? {
    let words = Vocabulary.words(in: text)
    let isChest = words.contains { word in
      word.hasPrefix("LUNG") || chestWords.contains { word.contains($0) }
    }
    let isHead =
      words.contains(where: headParts.contains) && !words.contains(where: otherHeads.contains)
    return isChest == isHead ? nil : isChest ? "chest" : "head"
  }
}

/// The circumstances of a picture that can go with a finding, although they are no sign of it.
package enum PictureSetup {
  /// The entries of a series' derived row. No filter has them, and they stay at the site.
  package static let device = Attribute(
    "device", title: "Device", help: "", tag: .manufacturer, matching: .words, mayLeave: false)
  package static let projection = Attribute(
    "projection", title: "Projection", help: "", tag: DicomTag(0x0018, 0x5101, .cs),
    matching: .words, mayLeave: false)

  /// Manufacturer's Model Name, Station Name and Device Serial Number.
  private static let furtherDeviceTags = [
    DicomTag(0x0008, 0x1090, .lo), DicomTag(0x0008, 0x1010, .sh), DicomTag(0x0018, 0x1000, .lo),
  ]
  private static let deviceLabels = ["device", "scanner", "station", "manufacturer"]
  private static let projectionLabels = ["projection", "view", "view_position"]
  private static let siteLabels = ["site", "hospital", "institution"]

  /// Returns the entries for the derived row, as far as a file states them.
  package static func attributes(in set: DataSet) -> [AttributeValues] {
    [(device, furtherDeviceTags), (projection, [])].compactMap { attribute, further in
      let parts = ([attribute.tag].compactMap { $0 } + further).compactMap { set.string($0) }
      let value = parts.filter { !$0.isEmpty }.map { $0.shortened(toBytes: 63) }
        .joined(separator: " ")
      return value.isEmpty ? nil : AttributeValues(name: attribute.name, values: [value])
    }
  }

  /// Returns a name for each of the device, the projection and the site of a file. Returns nil if
  /// the attributes of its series have not been read yet.
  ///
  /// - Parameter labels: the labels of the file. They name what its attributes do not.
  package static func values(of file: FileEntry, labels: [Label]) -> [String]? {
    let metadata = file.metadata ?? FileMetadata()
    func stated(_ name: String) -> [String] {
      file.attributes.first { $0.name == name }?.values ?? []
    }
    func labelled(_ keys: [String]) -> [String] { keys.flatMap(labels.values) }
    if metadata.dicom != nil, file.attributes.isEmpty { return nil }
    var devices = stated(device.name) + labelled(deviceLabels)
    // Each detector has its own few sizes.
    if devices.isEmpty { devices = ["\(metadata.width) x \(metadata.height)"] }
    var projections = stated(projection.name) + labelled(projectionLabels)
    if projections.isEmpty, let dicom = metadata.dicom {
      projections = [dicom.plane.isEmpty ? dicom.seriesDescription : dicom.plane]
    }
    let sites = [file.site] + stated("institution") + labelled(siteLabels)
    return [devices, projections, sites].map { $0.joined(separator: "\n").lowercased() }
  }
}
