/// The DICOMDIR of a file-set (PS3.3 annex F, PS3.10 section 8). It also chooses the paths of the
/// files, whose parts may have only eight capitals or digits.
package struct MediaDirectory {
  package static let fileName = "DICOMDIR"

  private struct Record {
    /// The encoded attributes that follow the offsets.
    let keys: [UInt8]
    let path: [String]
    var children: [Int] = []

    var byteCount: Int { MediaDirectory.startBytes + keys.count }
  }

  private enum Level: Int {
    case patient, study, series, instance

    var prefix: String { ["PA", "ST", "SE", "IM"][rawValue] }
  }

  /// The records. The first one stands for the root, and is not written.
  private var records = [Record(keys: [], path: ["DICOM"])]
  /// The places in `records` by Patient ID, by Study Instance UID and by Series Instance UID.
  /// Invariant: each value has one record in the whole file-set (PS3.3 F.5.1 to F.5.3).
  private var places: [[String: Int]] = [[:], [:], [:]]
  /// The size of all records so far.
  package private(set) var byteCount = 0

  private static let classUID = "1.2.840.10008.1.3.10"
  /// The size of an item's header, two offsets and the flag between them.
  private static let startBytes = 8 + 12 + 10 + 12

  package init() {}

  package var isEmpty: Bool { records.count == 1 }

  /// Adds the records of a file, and returns the path at which it must be written. Returns nil if
  /// the file lacks a UID that its records need.
  ///
  /// - Parameters:
  ///   - patient: tells patients apart whose files have no Patient ID.
  ///   - studyValues: all keys of the study's record besides its UID, if the file's may be others.
  package mutating func add(
    _ object: DicomObject, ofPatient patient: String, studyValues: [DicomTag: String]? = nil
  ) -> String? {
    let set = object.dataSet
    guard let study = set.string(.studyUID), let series = set.string(.seriesUID),
      let classUID = set.string(.classUID), let instance = set.string(.instanceUID)
    else { return nil }
    // A Patient ID has no backslash.
    let names = [set.string(.patientID) ?? "\\\(patient)", study, series]
    let known = names.indices.last { places[$0][names[$0]] != nil }
    var parent = known.flatMap { places[$0][names[$0]] } ?? 0
    for level in [Level.patient, .study, .series].dropFirst((known ?? -1) + 1) {
      let kind = [DirectoryKeys.patient, .study, .series][level.rawValue]
      var keys = set
      if level == .study, let studyValues {
        keys = DataSet([.characterSet: "ISO_IR 192", .studyUID: study])
        for (tag, text) in studyValues { keys.set(tag, text) }
      }
      parent = append(level, below: parent) { number, _ in kind.record(of: keys, number: number) }
      places[level.rawValue][names[level.rawValue]] = parent
    }
    let place = append(.instance, below: parent) { number, path in
      var record = DirectoryKeys(ofClass: classUID).record(of: set, number: number)
      record.set(DicomTag(0x0004, 0x1500, .cs), path.joined(separator: "\\"))
      record.set(DicomTag(0x0004, 0x1510, .ui), classUID)
      record.set(DicomTag(0x0004, 0x1511, .ui), instance)
      record.set(DicomTag(0x0004, 0x1512, .ui), object.transferSyntax)
      return record
    }
    return records[place].path.joined(separator: "/")
  }

  private mutating func append(
    _ level: Level, below parent: Int, _ keys: (_ number: Int, _ path: [String]) -> DataSet
  ) -> Int {
    let number = records[parent].children.count + 1
    let path = records[parent].path + [level.prefix + String(1_000_000 + number).dropFirst()]
    let record = Record(keys: Self.encoded(keys(number, path)), path: path)
    records[parent].children.append(records.count)
    records.append(record)
    byteCount += record.byteCount
    return records.count - 1
  }

  /// Returns the DICOMDIR file.
  ///
  /// - Parameter uid: the new UID of the file-set.
  package func file(uid: String = DicomUID.random()) -> [UInt8] {
    let header = DicomObject.header(
      classUID: Self.classUID, instanceUID: uid,
      transferSyntax: TransferSyntax.explicitLittleEndian)
    func subtree(_ place: Int) -> [Int] { records[place].children.flatMap { [$0] + subtree($0) } }
    let order = subtree(0)
    // Offsets count from the start of the file to the tag of a record's item.
    var offsets = [Int](repeating: 0, count: records.count)
    var next = offsets
    var position = header.count + root(first: 0, last: 0).count
    for place in order {
      offsets[place] = position
      position += records[place].byteCount
    }
    for children in records.lazy.map(\.children) {
      for (one, sibling) in zip(children, children.dropFirst()) { next[one] = offsets[sibling] }
    }
    let patients = records[0].children
    var bytes =
      header + root(first: offsets[patients.first ?? 0], last: offsets[patients.last ?? 0])
    for place in order {
      var links = DataSet()
      links.set(DicomTag(0x0004, 0x1400, .ul), next[place])
      links.set(DicomTag(0x0004, 0x1410, .us), 0xFFFF)
      links.set(DicomTag(0x0004, 0x1420, .ul), offsets[records[place].children.first ?? 0])
      bytes += [0xFE, 0xFF, 0x00, 0xE0]
      bytes.append(records[place].byteCount - 8, width: 4, bigEndian: false)
      bytes += Self.encoded(links) + records[place].keys
    }
    precondition(bytes.count == position, "\(bytes.count) bytes for offsets up to \(position)")
    return bytes
  }

  /// Returns the attributes before the first record, with the header of the records' sequence.
  private func root(first: Int, last: Int) -> [UInt8] {
    var set = DataSet([DicomTag(0x0004, 0x1130, .cs): "SFMEDIR"])
    set.set(DicomTag(0x0004, 0x1200, .ul), first)
    set.set(DicomTag(0x0004, 0x1202, .ul), last)
    set.set(DicomTag(0x0004, 0x1212, .us), 0)
    var bytes = Self.encoded(set) + [0x04, 0x00, 0x20, 0x12] + Array("SQ".utf8) + [0, 0]
    bytes.append(byteCount, width: 4, bigEndian: false)
    return bytes
  }

  private static func encoded(_ set: DataSet) -> [UInt8] {
    set.encoded(transferSyntax: TransferSyntax.explicitLittleEndian)
  }
}

extension DicomObject {
  /// Returns the header that must replace the bytes before the data set on a medium, or nil if the
  /// file's own header is complete and agrees with the data set (PS3.10 section 7.1).
  ///
  /// - Parameter start: the bytes from which the object was parsed.
  package func headerForMedia(replacingThatOf start: [UInt8]) -> [UInt8]? {
    let classUID = dataSet.string(.classUID) ?? ""
    let instanceUID = dataSet.string(.instanceUID) ?? ""
    let stated = [DicomTag.mediaClassUID, .mediaInstanceUID, .transferSyntaxUID].map(meta.string)
    let isComplete =
      start.dropFirst(128).starts(with: Array("DICM".utf8) + [2, 0, 0, 0] + Array("UL".utf8))
      && stated == [classUID, instanceUID, transferSyntax]
    return isComplete
      ? nil
      : Self.header(classUID: classUID, instanceUID: instanceUID, transferSyntax: transferSyntax)
  }
}

extension TransferSyntax {
  /// Whether a general purpose profile for media has this syntax: explicit little endian, JPEG or
  /// JPEG 2000 (PS3.11 annexes D, H and J).
  package static func suitsMedia(_ syntax: String) -> Bool {
    syntax == explicitLittleEndian || codec(of: syntax).map([50, 51, 70, 90, 91].contains) == true
  }
}
