extension DataSet {
  /// Encodes a data set that was built with `set`, without a file header. The transfer syntax must
  /// be little endian and not deflated.
  public func encoded(transferSyntax: String) -> [UInt8] {
    var writer = DataSetWriter(transferSyntax: transferSyntax)
    writer.write(self)
    return writer.output
  }

  /// Encodes the data set as a command of DICOM's network protocol (DIMSE): in implicit VR little
  /// endian, and with the attribute Command Group Length added.
  public func encodedCommand() -> [UInt8] {
    encoded(asGroup: 0, transferSyntax: TransferSyntax.implicitLittleEndian)
  }

  /// Encodes the data set with a file header.
  public func file(transferSyntax: String = TransferSyntax.explicitLittleEndian) -> [UInt8] {
    DataSetWriter(file: self, transferSyntax: transferSyntax).output
  }

  func encoded(asGroup group: UInt16, transferSyntax: String) -> [UInt8] {
    let length = DicomTag(group, 0, .ul)
    var copy = self
    copy[length] = nil
    copy.set(length, copy.encoded(transferSyntax: transferSyntax).count)
    return copy.encoded(transferSyntax: transferSyntax)
  }
}

private struct DataSetWriter {
  private(set) var output: [UInt8] = []
  private let encoding: Encoding

  init(transferSyntax: String) { encoding = Encoding(transferSyntax) }

  init(file dataSet: DataSet, transferSyntax: String) {
    self.init(transferSyntax: transferSyntax)
    output = DicomObject.header(
      classUID: dataSet.string(.classUID) ?? "", instanceUID: dataSet.string(.instanceUID) ?? "",
      transferSyntax: transferSyntax)
    write(dataSet)
  }

  mutating func write(_ dataSet: DataSet) {
    for element in dataSet.elements {
      let number = element.tag.number
      switch element.value {
      case .bytes(let bytes): write(element.tag, bytes)
      case .items(let items):
        writeHeader(DicomTag(number: number, .sq), length: Encoding.undefinedLength)
        for item in items {
          writeHeader(.item, length: Encoding.undefinedLength)
          write(item)
          writeHeader(.itemEnd, length: 0)
        }
        writeHeader(.sequenceEnd, length: 0)
      case .fragments(let fragments):
        output.reserveCapacity(fragments.reduce(output.count + 20) { $0 + $1.count + 8 })
        writeHeader(DicomTag(number: number, .ob), length: Encoding.undefinedLength)
        for fragment in fragments {
          // Padding would break a stream that continues in the next fragment.
          writeHeader(.item, length: fragment.count)
          output += fragment
        }
        writeHeader(.sequenceEnd, length: 0)
      }
    }
  }

  private mutating func write(_ tag: DicomTag, _ bytes: ArraySlice<UInt8>) {
    writeHeader(tag, length: bytes.count + bytes.count % 2)
    output += bytes
    if bytes.count % 2 == 1 { output.append(tag.vr.padding) }
  }

  private mutating func writeHeader(_ tag: DicomTag, length: Int) {
    let bigEndian = encoding.isBigEndian
    output.append(Int(tag.group), width: 2, bigEndian: bigEndian)
    output.append(Int(tag.number), width: 2, bigEndian: bigEndian)
    var width = 4
    if encoding.isExplicit, tag.group != DicomTag.item.group {
      let vr = length > 0xFFFF && !tag.vr.hasLongLength ? .un : tag.vr
      output.append(Int(vr.rawValue), width: 2, bigEndian: true)
      if vr.hasLongLength { output += [0, 0] } else { width = 2 }
    }
    output.append(length, width: width, bigEndian: bigEndian)
  }
}
