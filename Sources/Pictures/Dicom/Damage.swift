extension DicomObject {
  /// The storage classes whose objects must have pixels (PS3.4 B.5): whole families, and single
  /// classes. Other objects may state a size without having pixels, as raw data of Philips do.
  private static let imageFamilies: Set = [
    1, 2, 3, 4, 5, 6, 7, 12, 13, 14, 20, 30, 77, 81, 82, 128, 130,
  ]
  /// The storage classes of segmentations, and of the images of radiotherapy.
  private static let imageClasses = ["66.4", "66.7", "66.8", "481.1", "481.23", "481.24"].map {
    DicomUID.storage + $0
  }
  /// The storage class of a radiotherapy dose, which has pixels only if it states a grid.
  private static let dose = DicomUID.storage + "481.2"
  /// The classes of spectroscopy and stereometric relationships, which have no pixels.
  private static let withoutPixels = ["4.2", "77.1.5.3"].map { DicomUID.storage + $0 }

  /// A description of what the DICOM object lacks although it could be parsed, or nil if it is
  /// complete. The check decodes no pixels.
  public var damage: String? {
    guard StoredPixels.exist(in: dataSet) else { return damageWithoutPixels() }
    if hasNoUIDs { return Self.noUIDs }
    // All frames of a video are in one stream.
    let stored = StoredPixels(dataSet)
    var isComplete = stored?.isComplete == true
    if !TransferSyntax.isReadable(transferSyntax) {
      guard case .fragments(let all) = stored?.element.value else { return nil }
      isComplete = all.reduce(0) { $0 + $1.count } > stored?.frames ?? 0
    }
    return isComplete ? nil : "pixels are missing"
  }

  private static let noUIDs = "the object has no UIDs"
  private var hasNoUIDs: Bool { dataSet[.classUID] == nil && dataSet[.instanceUID] == nil }

  private var hasWholeDocument: Bool {
    let bytes = dataSet.bytes(.document) ?? []
    let stated = DicomTag(0x0042, 0x0015, .ul)
    return bytes.count >= max(1, dataSet.integer(stated) ?? 0)
      && (pdf == nil || bytes.firstOffset(of: Array("%%EOF".utf8)) != nil)
  }

  private func damageWithoutPixels(isPrefix: Bool = false) -> String? {
    if hasNoUIDs { return Self.noUIDs }
    let classUID = summary.classUID
    let family = DicomUID.storageFamily(of: classUID)
    if family == DicomUID.documentFamily, !isPrefix, !hasWholeDocument {
      return "the document is missing or cut off"
    }
    let hasGrid = classUID == Self.dose && dataSet.integer(.rows) != nil
    return hasGrid || Self.isImage(classUID: classUID) ? "the image has no pixels" : nil
  }

  /// Whether each object of this storage class must have pixels.
  package static func isImage(classUID: String) -> Bool {
    let isListed =
      imageFamilies.contains(DicomUID.storageFamily(of: classUID) ?? 0)
      || imageClasses.contains(classUID)
    return isListed && !withoutPixels.contains(classUID)
  }

  /// Checks a DICOM file that is too large for memory for missing parts, such as pixels. Returns a
  /// description of the defect, or nil if the file is complete.
  ///
  /// - Parameters:
  ///   - fileBytes: the size of the file.
  ///   - read: returns a range of the file's bytes. The check reads the first MiB, and then only
  ///     the headers of the elements.
  public static func damage(fileBytes: Int, read: FrameLocator.Read) async throws -> String? {
    let prefix = try await read(0..<min(fileBytes, 1 << 20))
    guard let header = try? DicomObject(prefix: prefix),
      header.transferSyntax != TransferSyntax.deflated
    else { return "the object cannot be checked" }
    var described = header.dataSet
    described.set(.pixelData, bytes: [])
    let encoding = Encoding(header.transferSyntax)
    let stored = StoredPixels(described)
    var offset = header.dataSetOffset
    var depth = 0
    var hasPixels = false
    var fragments = 0
    for _ in 0..<1 << 22 {
      guard offset + 8 <= fileBytes, !hasPixels || depth != 0 else { break }
      let bytes = try await read(offset..<min(fileBytes, offset + 12))
      func number(_ range: Range<Int>) -> Int {
        bytes[range.clamped(to: bytes.indices)].unsigned(bigEndian: encoding.isBigEndian)
      }
      let tag = DicomTag(UInt16(number(0..<2)), UInt16(number(2..<4)), .un)
      let isTyped = encoding.isExplicit && tag.group != DicomTag.item.group
      let vr = isTyped ? ValueRepresentation(bytes[4...]) : nil
      let end = vr?.hasLongLength == true ? 12 : 8
      let length = number(end - (vr?.hasLongLength == false ? 2 : 4)..<end)
      let isDelimited = length == Encoding.undefinedLength
      if tag.isPixelData, depth == 0 {
        hasPixels = true
        let isShort = stored.map { $0.nativeBytes > length } == true
        if isShort, TransferSyntax.isNative(header.transferSyntax) { return "pixels are missing" }
      }
      if hasPixels, tag == .item { fragments += 1 }
      offset += end + (isDelimited ? 0 : length)
      depth += isDelimited ? 1 : tag == .itemEnd || tag == .sequenceEnd ? -1 : 0
    }
    guard depth == 0, hasPixels ? offset <= fileBytes : offset == fileBytes else {
      return "\(DicomError.truncated)"
    }
    if FrameCodec(header.transferSyntax) != nil, (1..<(stored?.frames ?? 1) + 1).contains(fragments)
    {
      return "pixels are missing"
    }
    return hasPixels ? nil : header.damageWithoutPixels(isPrefix: true)
  }
}
