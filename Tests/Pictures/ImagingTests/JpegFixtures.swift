import Foundation

/// Tiny synthetic JPEG files (12 x 10), and the grey pixels that an independent decoder, Pillow,
/// returns for them.
enum JpegFixtures {
  static func base64(_ text: String) -> [UInt8] {
    [UInt8](Data(base64Encoded: text, options: .ignoreUnknownCharacters) ?? Data())
  }

  /// The file with bytes inserted before its first scan, between other segments.
  static func inserting(_ bytes: [UInt8], into file: [UInt8] = gray) -> [UInt8] {
    let scan = offset(of: 0xDA, in: file)
    return Array(file[..<scan]) + bytes + Array(file[scan...])
  }

  /// The position of the first segment of a kind.
  static func offset(of marker: UInt8, in file: [UInt8] = gray) -> Int {
    file.indices.dropLast().first { file[$0] == 0xFF && file[$0 + 1] == marker } ?? 0
  }

  static func segment(_ marker: UInt8, _ content: [UInt8]) -> [UInt8] {
    let count = content.count + 2
    return [0xFF, marker, UInt8(count >> 8), UInt8(count & 0xFF)] + content
  }

  static let gray = base64(
    """
    /9j/4AAQSkZJRgABAQAAAQABAAD/2wBDAAYEBQYFBAYGBQYHBwYIChAKCgkJChQODwwQFxQYGBcUFhYaHSUfGhsjHBYW
    ICwgIyYnKSopGR8tMC0oMCUoKSj/wAALCAAKAAwBAREA/8QAFgABAQEAAAAAAAAAAAAAAAAABwUG/8QAJRAAAQMDAAsA
    AAAAAAAAAAAAAQACBQYREgMTFCExNEFRYaHw/9oACAEBAAA/AJ1EQw1mjGBcU1RkIdjZi1tu53X8rEUSAA2wHEn0E3wv
    IM+6Bf/Z
    """)
  static let grayPixels = base64(
    """
    Nz9KVF1qeYSUlqGwOEFOWWRxgY2ZpbO5PkhWYm58jZiZrb6/SFJgbHeFlJ+jssDDUVpncXuHlqG4usLKWWBrdX6KmqXA
    v8fWX2dxeoWTpLG8xdPfZGx2gIycsL290eHkbnR5m5unuMDM4OP6cnl9np6ru8LM4OP6
    """)
  static let color = base64(
    """
    /9j/4AAQSkZJRgABAQAAAQABAAD/2wBDAAYEBQYFBAYGBQYHBwYIChAKCgkJChQODwwQFxQYGBcUFhYaHSUfGhsjHBYW
    ICwgIyYnKSopGR8tMC0oMCUoKSj/2wBDAQcHBwoIChMKChMoGhYaKCgoKCgoKCgoKCgoKCgoKCgoKCgoKCgoKCgoKCgo
    KCgoKCgoKCgoKCgoKCgoKCgoKCj/wAARCAAKAAwDASIAAhEBAxEB/8QAFQABAQAAAAAAAAAAAAAAAAAAAwT/xAAcEAAB
    AwUAAAAAAAAAAAAAAAAAAQMhAgQxMtH/xAAVAQEBAAAAAAAAAAAAAAAAAAAEBv/EABwRAAEDBQAAAAAAAAAAAAAAAAMA
    AQYCBRETgf/aAAwDAQACEQMRAD8AJ5+Mkq3Ehu8I69h8MG2nisItaQ1Cwv/Z
    """)
  static let colorPixels = base64(
    """
    h4aGhYOBf359fXx7hYSEg4F/fXx8e3t6goKBgH59e3p6enl4gICAfn17eXh3d3Z2f39+fXt6eHd1dHNzfX18e3p4dnVy
    cnFwe3t6eXd1dHJwcG9ueXl4d3VzcnBvb25tdHdzcHNwbHBsa2lodHdzcHNwbHBsa2lo
    """)
  static let progressive = base64(
    """
    /9j/4AAQSkZJRgABAQAAAQABAAD/2wBDAAYEBQYFBAYGBQYHBwYIChAKCgkJChQODwwQFxQYGBcUFhYaHSUfGhsjHBYW
    ICwgIyYnKSopGR8tMC0oMCUoKSj/2wBDAQcHBwoIChMKChMoGhYaKCgoKCgoKCgoKCgoKCgoKCgoKCgoKCgoKCgoKCgo
    KCgoKCgoKCgoKCgoKCgoKCgoKCj/wgARCAAKAAwDASIAAhEBAxEB/8QAFQABAQAAAAAAAAAAAAAAAAAAAgP/xAAVAQEB
    AAAAAAAAAAAAAAAAAAADBf/aAAwDAQACEAMQAAABEjF7H//EABcQAQEBAQAAAAAAAAAAAAAAAAEAEBL/2gAIAQEAAQUC
    W6nP/8QAGBEAAgMAAAAAAAAAAAAAAAAAAAIBBAX/2gAIAQMBAT8By6iSp//EABcRAAMBAAAAAAAAAAAAAAAAAAACBSL/
    2gAIAQIBAT8BjLg//8QAFBABAAAAAAAAAAAAAAAAAAAAIP/aAAgBAQAGPwIf/8QAFxAAAwEAAAAAAAAAAAAAAAAAAAEQ
    Mf/aAAgBAQABPyG49P/aAAwDAQACAAMAAAAQ+//EABURAQEAAAAAAAAAAAAAAAAAAAAR/9oACAEDAQE/EJF//8QAFhEA
    AwAAAAAAAAAAAAAAAAAAAAGR/9oACAECAQE/EFQf/8QAGRAAAgMBAAAAAAAAAAAAAAAAACEBEDHR/9oACAEBAAE/EE6S
    xzV//9k=
    """)
  static let progressivePixels = base64(
    """
    h4aGhYOBf359fXx7hYSEg4F/fXx8e3t6goKBgH59e3p6enl4gICAfn17eXh3d3Z2f39+fXt6eHd1dHNzfX18e3p4dnVy
    cnFwe3t6eXd1dHJwcG9ueXl4d3VzcnBvb25tdHdzcHNwbHBsa2lodHdzcHNwbHBsa2lo
    """)
  static let cmyk = base64(
    """
    /9j/7gAOQWRvYmUAZAAAAAAA/9sAQwAQCwwODAoQDg0OEhEQExgoGhgWFhgxIyUdKDozPTw5Mzg3QEhcTkBEV0U3OFBt
    UVdfYmdoZz5NcXlwZHhcZWdj/8AAFAgACgAMBEMRAE0RAFkRAEsRAP/EABgAAAMBAQAAAAAAAAAAAAAAAAAGBwUD/8QA
    IxAAAgECBAcAAAAAAAAAAAAAAAEEBRECAwaBEhMhMTM0Qv/aAA4EQwBNAFkASwAAPwDjS4q4l0udqpKfC+tjC098lAGf
    IiPlKyW4r58tc13b2KJC9bCBl0tdtzVqj77E7098gNMXwoVZXmZRIXrYQP/Z
    """)
}
