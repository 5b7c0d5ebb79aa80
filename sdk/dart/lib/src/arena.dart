part of '../firemq.dart';

/// Headers or arguments. A value is null, a bool, int, double, String or Uint8List, or a List or
/// string-keyed Map of values.
typedef FieldTable = Map<String, Object?>;

/// In the order of the FIREMQ_VALUE_ constants.
enum _ValueKind { nil, boolean, integer, real, string, bytes, array, table }

/// Converts arguments to zero-initialised C memory, which lives until [release].
final class _Arena implements Allocator {
  static const _maxDepth = 64;

  final _blocks = <Pointer<Void>>[];

  static T scope<T>(T Function(_Arena arena) body) {
    final arena = _Arena();
    try {
      return body(arena);
    } finally {
      arena.release();
    }
  }

  /// Adds a byte, which terminates strings and makes an empty block valid.
  @override
  Pointer<T> allocate<T extends NativeType>(int byteCount, {int? alignment}) {
    final block = c.calloc(byteCount + 1, 1);
    if (block == nullptr) throw const OutOfMemoryError();
    _blocks.add(block);
    return block.cast();
  }

  @override
  void free(Pointer<NativeType> pointer) {
    if (_blocks.remove(pointer)) c.free(pointer.cast());
  }

  void release() => _blocks.forEach(c.free);

  c.Str bytes(List<int> bytes) {
    final data = this<Uint8>(bytes.length);
    data.asTypedList(bytes.length).setAll(0, bytes);
    return Struct.create<c.Str>()
      ..data = data
      ..len = bytes.length;
  }

  c.Str text(String? text) => text == null ? Struct.create<c.Str>() : bytes(utf8.encode(text));

  Pointer<c.Table> table(FieldTable table) => this<c.Table>()..ref = _fields(table.entries, 1);

  c.Table _fields(Iterable<MapEntry<Object?, Object?>> entries, int depth) {
    final table = Struct.create<c.Table>()..fields = this<c.Field>(entries.length);
    for (final MapEntry(:key, :value) in entries) {
      if (key is! String) {
        throw FireException(ErrorKind.invalid, 'a key must be a String, not ${key.runtimeType}');
      }
      final field = table.fields[table.len++]..key = text(key);
      field.kind = _store(field, value, depth).index;
    }
    return table;
  }

  _ValueKind _store(c.Field field, Object? value, int depth) {
    if (depth > _maxDepth) {
      throw const FireException(ErrorKind.invalid, 'values are nested deeper than $_maxDepth');
    }
    switch (value) {
      case null:
        return .nil;
      case bool():
        field.integer = value ? 1 : 0;
        return .boolean;
      case int():
        field.integer = value;
        return .integer;
      case double():
        field.real = value;
        return .real;
      case String():
        field.text = text(value);
        return .string;
      case Uint8List():
        field.text = bytes(value);
        return .bytes;
      case List<Object?>():
        field.items = _fields(value.map((item) => MapEntry('', item)), depth + 1);
        return .array;
      case Map<Object?, Object?>():
        field.items = _fields(value.entries, depth + 1);
        return .table;
    }
    throw FireException(
      ErrorKind.invalid,
      'cannot send a ${value.runtimeType}; use a bool, number, String, Uint8List, List or Map',
    );
  }
}

extension on Pointer<Uint8> {
  /// Avoids strlen, because resolving a symbol frees the text of dlerror.
  String get text =>
      utf8.decode([for (var i = 0; this[i] != 0; i++) this[i]], allowMalformed: true);
}

extension on c.Str {
  Uint8List get bytes => Uint8List.fromList(data.asTypedList(len));

  /// The decoder drops a leading byte order mark, which would change an echoed correlation ID.
  String get text {
    final decoded = utf8.decode(data.asTypedList(len));
    final hasMark = len >= 3 && data[0] == 0xef && data[1] == 0xbb && data[2] == 0xbf;
    return hasMark ? '\uFEFF$decoded' : decoded;
  }

  String? get optional => len == 0 ? null : text;

  /// Copies and frees an owned string.
  String take() {
    final copy = text;
    c.firemq_str_free(this);
    return copy;
  }
}

extension on c.Table {
  FieldTable get map => {for (var i = 0; i < len; i++) fields[i].key.text: fields[i].value};
}

extension on c.Field {
  Object? get value => switch (_ValueKind.values[kind]) {
    .nil => null,
    .boolean => integer != 0,
    .integer => integer,
    .real => real,
    .string => text.text,
    .bytes => text.bytes,
    .array => [for (var i = 0; i < items.len; i++) items.fields[i].value],
    .table => items.map,
  };
}
