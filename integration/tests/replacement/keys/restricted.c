/* A PKCS#11 library that passes calls on to $TOKEN_LIBRARY, but for those that the test has it answer with an error.
 * It declares the little that it needs of version 2.40, so that it builds without a header. */
#include <dlfcn.h>
#include <stdlib.h>

typedef unsigned long Word;
typedef struct { unsigned char version[2]; void *calls[68]; } Table;

enum { OPEN_SESSION = 12, CREATE_OBJECT = 20, DERIVE_KEY = 62, READ_WRITE = 2 };

static Table inner, outer;

/* The CKR_ code in a variable. Zero lets the call through. */
static Word code_in(const char *variable) {
    const char *text = getenv(variable);
    return text ? strtoul(text, NULL, 0) : 0;
}

static Word on_open(Word slot, Word flags, void *application, void *notify, Word *session) {
    Word (*next)(Word, Word, void *, void *, Word *) = inner.calls[OPEN_SESSION];
    Word code = flags & READ_WRITE ? 0 : code_in("TOKEN_READ_ONLY");
    return code ? code : next(slot, flags, application, notify, session);
}

static Word on_create(void) { return code_in("TOKEN_CREATE"); }
static Word on_derive(void) { return code_in("TOKEN_DERIVE"); }

Word C_GetFunctionList(Table **table) {
    /* Binds the library's own names to itself, not to this one. */
    void *library = dlopen(getenv("TOKEN_LIBRARY"), RTLD_NOW | RTLD_DEEPBIND);
    Word (*list)(Table **) = library ? dlsym(library, "C_GetFunctionList") : NULL;
    if (!list || list(table)) abort();
    outer = inner = **table;
    outer.calls[OPEN_SESSION] = on_open;
    if (on_create()) outer.calls[CREATE_OBJECT] = on_create;
    if (on_derive()) outer.calls[DERIVE_KEY] = on_derive;
    *table = &outer;
    return 0;
}
